//! The state of a broker in one value.

use crate::channel::handle::Channel;
use crate::channel::hooks::failed_hooks::FailedHook;
use crate::channel::load::balancing::Balancing;
use crate::channel::load::splitting::Splitting;
use crate::channel::routing::outages::lacks_broker;
use crate::ids::{BrokerId, BundleId, Epoch, Position, SessionToken};
use crate::log::Members;
use crate::planner::Avoided;
use crate::protocol::{Counters, OverdueHook, Protocol, UnservedBundle, Wait};
use crate::state::{Record, State};
use crate::table;
use crate::table::Destination;
use std::collections::BTreeMap;
use std::time::Duration;

/// A snapshot of a broker's state.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// The broker's name.
    pub broker: BrokerId,
    /// Its current session.
    pub session: Option<SessionToken>,
    /// Whether it accepts commands: it has a valid lease, has caught up with the log, and passes
    /// its [health check](crate::channel::Builder::health_check).
    pub ready: bool,
    /// What needs an operator's attention, one sentence each: mistakes in its setup, keys that stay
    /// unserved, and background work that has stopped or keeps failing, such as compaction or the
    /// tasks of a job.
    pub problems: Vec<String>,
    /// The partitions of its [jobs](crate::channel::Builder::run) that do not run: no broker serves
    /// them, or their task is waiting here to be restarted.
    pub idle_partitions: Vec<BundleId>,
    /// The age of the session.
    pub session_age: Option<Duration>,
    /// The leader, as far as this broker knows.
    pub leader: Option<BrokerId>,
    /// The dead sessions whose takeover this broker, as leader, is waiting to start.
    pub waits: Vec<Wait>,
    /// The epoch, if it is the leader.
    pub epoch: Option<Epoch>,
    /// The next position that the table will apply.
    pub next: Position,
    /// How many positions have been read but not applied yet.
    pub unapplied: u64,
    /// The time since it last reached the end of the log; `None` before the first time.
    pub lag: Option<Duration>,
    /// How many bundles it holds.
    pub held: usize,
    /// The bundles that have an owner or a destination but are not served, the longest unserved
    /// first: those that this broker is opening or releasing, and those that brokers have failed to
    /// open.
    pub unserved: Vec<UnservedBundle>,
    /// How many bundles of the whole cluster are in flight, by state.
    pub in_flight: BTreeMap<State, usize>,
    /// The state of its balancer, if it has one. While a round is being planned, this is the state
    /// before that round.
    pub balancing: Option<Balancing>,
    /// The brokers that receive no bundles because their hooks fail or hang, with the reasons.
    pub avoided: BTreeMap<BrokerId, Avoided>,
    /// The state of its splitter, if it has one.
    pub splitting: Option<Splitting>,
    /// The last 100 failed hooks, oldest first.
    pub failed_hooks: Vec<FailedHook>,
    /// The hooks that have timed out and are still running.
    pub overdue_hooks: Vec<OverdueHook>,
    /// How many `prepare` hooks are running.
    pub preparing: usize,
    /// The protocol version of the log.
    #[doc(alias = "protocol_version")]
    pub rules_version: u32,
    /// Its counters since it started.
    pub counters: Counters,
    /// The error that stopped it from reading the log, if any.
    pub read_error: Option<table::Error>,
    /// The error that stopped it from applying entries, if any.
    pub apply_error: Option<table::Error>,
    /// Whether the protocol has panicked. The broker serves nothing after that.
    pub poisoned: bool,
}

impl Status {
    pub(crate) fn collect<T>(channel: &Channel<T>) -> Self {
        let core = channel.core();
        let ready = channel.is_ready();
        let balancing = channel.balancing();
        let now = core.clock.now();
        let protocol = core.protocol.read();
        let next = protocol.table().next();
        let leader = protocol.members().and_then(Members::leader_holder);
        let is_served = |bundle: &BundleId| core.served_at(&protocol, bundle).is_some();
        let mut problems = core.list_problems(&protocol);
        // Health reports omit these, because `deedbook cluster` has its own rules for them.
        problems.extend(core.problems.describe_unserved(&protocol, now));
        problems.extend(describe_missing_broker(&protocol));
        problems.extend(describe_forbidden(&protocol));
        Self {
            broker: protocol.broker().clone(),
            session: protocol.session().map(|holder| holder.session),
            ready,
            problems,
            idle_partitions: core.jobs.idle(now, is_served),
            epoch: protocol.epoch(),
            next,
            unapplied: core.progress.next().get().saturating_sub(next.get()),
            lag: core.progress.at_end().map(|at| now.since(at)),
            balancing,
            avoided: protocol.avoided(now),
            splitting: channel.splitting(),
            held: protocol.held().count(),
            unserved: protocol.unserved(now),
            in_flight: protocol.in_flight(),
            failed_hooks: core.failed_hooks.list(now),
            overdue_hooks: protocol.overdue_hooks(now),
            preparing: protocol.preparing(),
            rules_version: protocol.table().facts().rules_version,
            counters: protocol.counters().clone(),
            waits: protocol.waits(),
            session_age: protocol.session_since().map(|since| now.since(since)),
            leader: leader.map(|(_, holder)| holder.broker),
            read_error: core.progress.error(),
            apply_error: protocol.stopped().cloned(),
            poisoned: core.is_poisoned(),
        }
    }
}

/// Describes the wanted bundles that no live broker serves. Only the leader does, so that each is
/// reported once.
fn describe_missing_broker(protocol: &Protocol) -> Option<String> {
    protocol.epoch()?;
    let wanted = protocol.table().in_flight();
    let mut waiting = wanted.filter(|wanted| lacks_broker(protocol, *wanted));
    let (first, _) = waiting.next()?;
    Some(match waiting.count() {
        0 => format!("no live broker serves the namespace of {first}"),
        others => format!("no live broker serves the namespaces of {first} and {others} more"),
    })
}

/// Like [`describe_missing_broker`], for bundles whose brokers are alive but may not take them.
fn describe_forbidden(protocol: &Protocol) -> Option<String> {
    protocol.epoch()?;
    let waits_for_broker = |record: &Record| {
        record.holder().is_none()
            && record.destination().map(Destination::from_name) != Some(Destination::Suspended)
    };
    let mut refusals = protocol
        .table()
        .in_flight()
        .filter(|&(bundle, row)| {
            waits_for_broker(&row.record) && !lacks_broker(protocol, (bundle, row))
        })
        .filter_map(|(bundle, _)| protocol.check_any_destination(bundle).err());
    let first = refusals.next()?;
    Some(match refusals.count() {
        0 => format!("a wanted bundle is not served, because {first}"),
        others => format!(
            "{} wanted bundles are not served; for example, {first}",
            others + 1
        ),
    })
}
