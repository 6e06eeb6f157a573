//! Events and commands as short text, for the trace.

use crate::ids::BundleId;
use crate::log::{Payload, TailItem};
use crate::protocol::{
    Ask, Command, Event, Hook, Preparation, RegistryAnswer, RegistryCall, Request,
};
use crate::state::{Body, Change, Entry};
use std::fmt;

/// Formats a log entry for the trace.
pub(in crate::sim) struct EntryText<'a>(pub(in crate::sim) &'a Entry);

impl fmt::Display for EntryText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entry = self.0;
        write!(f, "{} by {}", entry.id(), entry.author.broker)?;
        if let Some(epoch) = entry.epoch {
            write!(f, " epoch {epoch}")?;
        }
        match &entry.body {
            Body::Changes(changes) => {
                for Change {
                    bundle,
                    expected,
                    next,
                } in changes
                {
                    match next {
                        Some(next) => write!(f, ": {bundle} @{expected} => {next}")?,
                        None => write!(f, ": {bundle} @{expected} => removed")?,
                    }
                }
                Ok(())
            }
            Body::CreateNamespace { namespace, .. } => write!(f, ": create {namespace}"),
            Body::DeleteNamespace { namespace, .. } => write!(f, ": delete {namespace}"),
            Body::EndNamespace { namespace } => write!(f, ": end {namespace}"),
            Body::LeaderStarted => write!(f, ": leads"),
            Body::RaiseRules { version } => write!(f, ": rules {version}"),
        }
    }
}

/// Formats an input event of the protocol for the trace.
pub(in crate::sim) struct EventText<'a>(pub(in crate::sim) &'a Event);

impl fmt::Display for EventText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Event::Tail(TailItem::Payload { position, payload }) => match payload {
                Payload::Entry(entry) => write!(f, "< read {position} {}", entry.id()),
                Payload::Member(member) => write!(f, "< read {position} {member:?}"),
            },
            Event::Tail(TailItem::CaughtUp { next }) => write!(f, "< caught up at {next}"),
            Event::Jumped(table) => write!(f, "< jumped to {}", table.next()),
            Event::ReadFailed => write!(f, "< read failed"),
            Event::Appended { id, result } => match result {
                Ok(appended) => write!(f, "< appended {id} at {}", appended.position),
                Err(error) => write!(f, "< append of {id}: {error}"),
            },
            Event::Registry(answer) => registry(f, answer),
            Event::Ask {
                ticket,
                request: Ask::Merge(merge),
                ..
            } => write!(
                f,
                "< ask {} merge {} {}",
                ticket.0, merge.bundle, merge.neighbour
            ),
            Event::Ask {
                ticket,
                request: Ask::Request(request),
                ..
            } => write!(f, "< ask {} {}", ticket.0, RequestText(request)),
            Event::Ask {
                ticket, request, ..
            } => write!(f, "< ask {} {request:?}", ticket.0),
            Event::FenceRejected { bundle, fence } => write!(f, "< rejected {bundle} {fence}"),
            Event::HookCalled(id)
            | Event::HookRequeued(id)
            | Event::HookWoken(id)
            | Event::HookProgress(id) => {
                write!(f, "< hook {} heartbeat", id.0)
            }
            Event::HookDone { id, end: Ok(()) } => write!(f, "< hook {} Done", id.0),
            Event::HookDone { id, end: Err(_) } => write!(f, "< hook {} Failed", id.0),
            Event::GraceExpired(id) => write!(f, "< hook {} stops waiting for requests", id.0),
            Event::LoadSkipped => write!(f, "< load skipped"),
            Event::Load(load) => write!(f, "< load of {} brokers", load.brokers.len()),
            Event::Constrain(_) => write!(f, "< constraints"),
            Event::Close { .. } => write!(f, "< close"),
            Event::Checkup(checkup) => write!(f, "< health check {checkup:?}"),
            Event::Exited(session) => write!(f, "< exit of session {session}"),
            Event::EndDrain => write!(f, "< end drain"),
            Event::TimeOfDay(_) | Event::Wake | Event::Flush => write!(f, "< wake"),
        }
    }
}

fn registry(f: &mut fmt::Formatter<'_>, answer: &RegistryAnswer) -> fmt::Result {
    match answer {
        RegistryAnswer::Registered { result, .. } => match result {
            Ok(session) => write!(f, "< registered as {session}"),
            Err(error) => write!(f, "< registering failed: {error}"),
        },
        RegistryAnswer::Renewed {
            session, result, ..
        } => match result {
            Ok(()) => write!(f, "< renewed {session}"),
            Err(error) => write!(f, "< renewing {session} failed: {error}"),
        },
        RegistryAnswer::Members { request, result } => match result {
            Ok(members) => {
                write!(f, "< members {request}:")?;
                for (session, info) in members.sessions() {
                    let draining = if info.draining { " draining" } else { "" };
                    write!(f, " {}#{session}{draining}", info.broker)?;
                }
                match members.leader() {
                    Some(leader) => write!(f, ", {} leads as {}", leader.session, leader.epoch),
                    None => write!(f, ", no leader"),
                }
            }
            Err(error) => write!(f, "< members {request}: {error}"),
        },
        RegistryAnswer::Campaigned { session, result } => {
            write!(f, "< campaign of {session}: {result:?}")
        }
    }
}

/// Formats a request to a broker for the trace.
pub(in crate::sim) struct RequestText<'a>(pub(in crate::sim) &'a Request);

impl fmt::Display for RequestText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Request::CreateNamespace { namespace, .. } => write!(f, "create {namespace}"),
            Request::DeleteNamespace { namespace, .. } => write!(f, "delete {namespace}"),
            Request::Drain { broker, .. } => write!(f, "drain {broker}"),
            Request::Bundle { bundle, action, .. } => write!(f, "{bundle} {action:?}"),
            Request::Owner { bundle } => write!(f, "owner of {bundle}"),
            Request::Locate { namespace, key } => write!(f, "locate {namespace} {key:#010x}"),
        }
    }
}

/// Formats an output command of the protocol for the trace.
pub(in crate::sim) struct CommandText<'a>(pub(in crate::sim) &'a Command);

impl fmt::Display for CommandText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Command::Append { entry, .. } => write!(f, "> append {}", EntryText(entry)),
            Command::Registry(call) => match call {
                RegistryCall::Register(_) => write!(f, "> register"),
                RegistryCall::Renew(session) => write!(f, "> renew {session}"),
                RegistryCall::Members(request) => write!(f, "> members {request}"),
                RegistryCall::Campaign(session) => write!(f, "> campaign {session}"),
                RegistryCall::Drain(session) => write!(f, "> drain {session}"),
                RegistryCall::Resign(epoch) => write!(f, "> resign {epoch}"),
                RegistryCall::Leave(session) => write!(f, "> leave {session}"),
            },
            Command::Prepare(Preparation::Begin { id, bundle, .. }) => {
                write!(f, "> hook {} prepare {bundle}", id.0)
            }
            Command::Prepare(Preparation::Cancel { bundle }) => write!(f, "> cancel {bundle}"),
            Command::RunHook { id, hook } => write!(f, "> hook {} {}", id.0, HookText(hook)),
            Command::StopServing(bundle) => write!(f, "> stop serving {bundle}"),
            Command::CancelSplit(bundle) => write!(f, "> cancel split {bundle}"),
            Command::Answer { ticket, answer } => write!(f, "> answer {} {answer:?}", ticket.0),
            Command::Applied(applied) => match &applied.outcome {
                Ok(_) => write!(f, "> applied {}", applied.position),
                Err(rejection) => write!(f, "> rejected {}: {rejection}", applied.position),
            },
            Command::Jumped { horizon, changes } => {
                write!(f, "> jumped to {horizon}, {} changes", changes.len())
            }
            Command::Closed(report) => write!(f, "> closed, left {}", report.left.len()),
        }
    }
}

/// Formats a hook call for the trace.
pub(in crate::sim) struct HookText<'a>(pub(in crate::sim) &'a Hook);

impl fmt::Display for HookText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Hook::Acquire { bundle, fence } => write!(f, "acquire {bundle} fence {fence}"),
            Hook::Release {
                bundle,
                fence,
                destination,
            } => {
                write!(f, "release {bundle} fence {fence}")?;
                match destination {
                    Some(destination) => write!(f, " to {destination}"),
                    None => Ok(()),
                }
            }
            Hook::Split {
                bundle,
                fence,
                children,
            } => {
                write!(f, "split {bundle} fence {fence} into")?;
                children
                    .iter()
                    .map(BundleId::range)
                    .try_for_each(|range| write!(f, " {range}"))
            }
        }
    }
}
