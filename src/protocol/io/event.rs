//! The inputs and outputs of the state machine.

use crate::clock::{Tick, UnixTime};
use crate::ids::{BundleId, EntryId, Epoch, Fence, Position, SessionToken};
use crate::log::{AppendResult, Guard, TailItem};
use crate::planner::{ClusterLoad, Constraints};
use crate::protocol::io::answer::Answer;
use crate::protocol::io::ask::Ask;
use crate::protocol::io::close_report::CloseReport;
use crate::protocol::io::hook::{Hook, HookEnd, HookId, Preparation};
use crate::protocol::io::{RegistryAnswer, Ticket};
use crate::registry::Registration;
use crate::state::Entry;
use crate::table::{Applied, RowChange, Table};
use std::sync::Arc;

/// An input to the protocol's state machine.
#[derive(Debug)]
pub(crate) enum Event {
    /// The next item of the log.
    Tail(TailItem),
    /// The reader fell behind the retained log, and continues from this snapshot.
    Jumped(Box<Table>),
    /// The log cannot be read any further.
    ReadFailed,
    /// The result of a [`Command::Append`].
    Appended { id: EntryId, result: AppendResult },
    /// The result of a call to the registry.
    Registry(Box<RegistryAnswer>),
    /// A client's request. Without a deadline, the configured timeout applies.
    Ask {
        ticket: Ticket,
        request: Ask,
        deadline: Option<Tick>,
    },
    /// The driver has called this hook, and all earlier ones. A driver that calls hooks at once
    /// need not report it; others report at short intervals.
    HookCalled(HookId),
    /// The driver has held this hook back, and has now queued it behind all others.
    HookRequeued(HookId),
    /// The driver calls this `release` although requests of its bundle are still in flight.
    GraceExpired(HookId),
    /// An async hook was woken.
    HookWoken(HookId),
    /// A hook sent a progress report, which restarts its timeout.
    HookProgress(HookId),
    /// A hook ended.
    HookDone { id: HookId, end: HookEnd },
    /// Storage has rejected the fence with which the bundle is served.
    FenceRejected { bundle: BundleId, fence: Fence },
    /// The load of all brokers, for placement.
    Load(Box<ClusterLoad>),
    /// The driver has skipped a read of the load reports.
    LoadSkipped,
    /// New constraints, which replace the old ones.
    Constrain(Box<Constraints>),
    /// The application's health check has run.
    Checkup(Checkup),
    /// A witness proves that the process of this session has exited.
    #[cfg_attr(not(any(target_os = "linux", feature = "sim")), expect(dead_code))]
    Exited(SessionToken),
    /// Ends a drain of this broker.
    EndDrain,
    /// Hand over all bundles, and close by the deadline.
    Close { deadline: Tick },
    /// The wall-clock time. Entries carry it for operators; no decision depends on it.
    TimeOfDay(UnixTime),
    /// Time has passed, so the protocol checks its timers.
    Wake,
    /// The end of a batch of events. The changes of a batch share log entries, so nothing is
    /// appended before this.
    Flush,
}

/// The result of the application's health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checkup {
    Passed,
    Failed,
    TimedOut,
}

/// An output of the protocol's state machine, for its driver to carry out.
#[derive(Debug)]
pub(crate) enum Command {
    /// Append an entry, and answer with [`Event::Appended`].
    Append { entry: Arc<Entry>, guard: Guard },
    /// Call the registry.
    Registry(RegistryCall),
    /// Call a hook, and answer with [`Event::HookDone`].
    RunHook { id: HookId, hook: Hook },
    /// The bundle is no longer served, but its `release` has to wait.
    StopServing(BundleId),
    /// The bundle's running `split` hook is no longer needed. End it early, if that is possible.
    CancelSplit(BundleId),
    /// Call `prepare`, and answer with [`Event::HookDone`]; or call `cancel`.
    Prepare(Preparation),
    /// Answer a request.
    Answer { ticket: Ticket, answer: Answer },
    /// Notify listeners of an entry, in log order.
    Applied(Applied),
    /// Notify listeners of the net changes up to a snapshot.
    Jumped {
        horizon: Position,
        changes: Vec<RowChange>,
    },
    /// The broker has closed.
    Closed(CloseReport),
}

/// A call to the registry. `Register`, `Renew`, `Members` and `Campaign` are answered with a
/// [`RegistryAnswer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegistryCall {
    /// Start a session. The protocol requests no other one until it has the answer.
    Register(Registration),
    /// Renew the session's lease.
    Renew(SessionToken),
    /// List the members. The number comes back with the answer. A driver may skip it in favour of
    /// a later request.
    Members(u64),
    /// Run for leader.
    Campaign(SessionToken),
    /// Mark the session as draining.
    Drain(SessionToken),
    /// Resign as leader.
    Resign(Epoch),
    /// End the session.
    Leave(SessionToken),
}
