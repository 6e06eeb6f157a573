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

/// An event in a simulated cluster's queue, which is processed at its scheduled virtual time.
#[derive(Debug)]
pub(in crate::sim) enum Event {
    /// A process reads new records from the log.
    Read(NodeId),
    /// A timer of a process's protocol fires. The `Tick` is the scheduled simulation time, by which
    /// a superseded timer is recognised.
    Wake(NodeId, Tick),
    /// The async tasks of a process are polled. The `Tick` is the scheduled simulation time, by
    /// which a superseded poll is recognised.
    RunApplication(NodeId, Tick),
    /// An input event is delivered to the protocol of a process.
    Deliver(NodeId, protocol::Event),
    /// An append arrives at the log.
    Append(NodeId, Append, Delivery),
    /// A process's call arrives at the registry. The `Tick` is when it was sent, on the process's
    /// clock, and the `Duration` is the extra delay of its answer.
    Registry(NodeId, RegistryCall, Tick, Delivery, Duration),
    /// A slow call to the registry ends, so that the process can send its next queued call.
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
    /// The host that runs the log and all brokers fails.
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
    /// Brokers publish load reports, and run their balancers and splitters.
    Balance,
    /// The strategy of a process has finished its plan.
    Planned(NodeId, Box<PlannedRound>),
    /// The next broker is upgraded.
    Upgrade,
    /// A fault is injected.
    Fault,
    /// The leader begins to compact.
    Compact,
    /// A process runs the next step of its compaction.
    CompactStep(NodeId, Box<Attempt>),
    /// The invariants that have a time limit are checked.
    Sweep,
}

/// A way in which the host that runs the log and all brokers can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum HostFailure {
    /// The process that runs the log and all brokers is killed. Written data survives, even if it
    /// was not synced.
    Killed,
    /// The host loses power, and a random part of the unsynced data is lost.
    PowerCut,
}
