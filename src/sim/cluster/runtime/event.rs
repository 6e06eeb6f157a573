//! The events of a simulated cluster.

use crate::balance::PlannedRound;
use crate::clock::Tick;
use crate::compactor::Attempt;
use crate::ids::BrokerId;
use crate::log::Append;
use crate::protocol::{self, HookId, RegistryCall};
use crate::sim::cluster::broker::network::Delivery;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::data::counter_cache::Put;
use crate::sim::cluster::workload::client_request::{ClientRequest, Reply, Stored, Write};
use std::time::Duration;

/// The interval between checks of the invariants that have a time limit.
pub(in crate::sim) const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// A scheduled event.
#[derive(Debug)]
pub(in crate::sim) enum Event {
    /// A process reads its tail.
    Read(NodeId),
    /// A process is woken, at the true time that it asked for.
    Wake(NodeId, Tick),
    /// The tasks of a process are polled, at the true time that was set for it.
    RunApplication(NodeId, Tick),
    /// A process gets an input.
    Deliver(NodeId, protocol::Event),
    /// An append arrives at the log.
    Append(NodeId, Append, Delivery),
    /// A request arrives at the registry. It was sent at this local time, and its answer will be
    /// late by this duration.
    Registry(NodeId, RegistryCall, Tick, Delivery, Duration),
    /// A slow call to the registry no longer holds up the next one.
    SlowCallEnds(NodeId, RegistryCall),
    /// A client makes a request.
    NewRequest,
    /// A client's request arrives at a broker.
    Serve(NodeId, ClientRequest),
    /// A write arrives at storage.
    Write(Write),
    /// Storage's response arrives at the owner; `None` if the write was refused.
    Written(Write, Option<Stored>),
    /// A client gets the reply to its request.
    Reply(ClientRequest, Reply),
    /// The new value of a write-through counter arrives at storage.
    Put(Put),
    /// A stalled hook continues, wakes up or reports progress.
    StalledHook(NodeId, HookId),
    /// The host of the log fails, with all brokers.
    HostFails(HostFailure),
    /// The disk has free space again.
    FreeDiskSpace,
    /// A paused process resumes.
    Resume(NodeId),
    /// A process is killed.
    Kill(NodeId),
    /// Brokers look for exited processes on their hosts.
    ScanWitnesses,
    /// A broker starts, unless it is running.
    Start(BrokerId),
    /// A process that has become ready places all free bundles.
    Place(NodeId),
    /// The operator sends a command.
    Operate,
    /// The leader balances.
    Balance,
    /// The strategy of a process has finished its plan.
    Planned(NodeId, Box<PlannedRound>),
    /// The next broker is upgraded.
    Upgrade,
    /// A fault is injected.
    Fault,
    /// The leader begins to compact.
    Compact,
    /// The next step of a compaction.
    CompactStep(NodeId, Box<Attempt>),
    /// The invariants that have a time limit are checked.
    Sweep,
}

/// How the host of the log and all brokers fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum HostFailure {
    /// The host's process ends.
    Killed,
    /// The power fails.
    PowerCut,
}
