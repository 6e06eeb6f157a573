//! One process of a broker: a real protocol with its own clock and its own position in the log.

use super::health_check::LastCheck;
use super::local_clock::LocalClock;
use super::network::Link;
use super::slow_registry::RegistryThreads;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence, SessionToken};
use crate::log::{EventLog, TailItem};
use crate::protocol::{CloseReport, HookId, Mine, Protocol};
use crate::sim::cluster::checkers::Key;
use crate::sim::cluster::data::counter_cache::Cache;
use crate::sim::cluster::hooks::pool::Connections;
use crate::sim::cluster::hooks::running_hook::RunningHook;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::workload::client_request::Memory;
use crate::table::Feed;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

/// Whether a simulated process is running, is paused or has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum ProcessState {
    /// The process is running.
    Running,
    /// The process is paused without knowing it. Its messages wait in its mailbox.
    Paused,
    /// The process has crashed or closed.
    Ended,
}

/// One simulated process of a broker. Each restart creates a new node.
pub(in crate::sim) struct Node {
    pub(in crate::sim) broker: BrokerId,
    pub(in crate::sim) state: ProcessState,
    pub(in crate::sim) clock: LocalClock,
    pub(in crate::sim) clock_has_jumped: bool,
    pub(in crate::sim) protocol: Protocol,
    /// The process's handle to the shared log.
    pub(in crate::sim) log: Arc<dyn EventLog>,
    /// Whether the process runs an older release, which does not support the newest protocol
    /// version.
    pub(in crate::sim) is_old_version: bool,
    pub(in crate::sim) feed: Feed,
    pub(in crate::sim) link: Link,
    pub(in crate::sim) registry_threads: RegistryThreads,
    /// Whether the process's next read of the log is scheduled.
    pub(in crate::sim) is_read_scheduled: bool,
    /// The last log items that the process read during a `RepeatedTail` fault, kept to be delivered
    /// again.
    pub(in crate::sim) recent: VecDeque<TailItem>,
    /// The simulation time of the process's next timer event, or `None` if none is scheduled.
    pub(in crate::sim) wakes_at: Option<Tick>,
    /// Whether the process has ever been ready for commands.
    pub(in crate::sim) was_ready: bool,
    /// Whether the process was asked to close.
    pub(in crate::sim) is_closing: bool,
    /// Whether the process's hooks are async, and so can be cancelled when they exceed their
    /// timeout.
    pub(in crate::sim) is_async: bool,
    /// The report of the process's graceful shutdown, or `None` if it has not completed one.
    pub(in crate::sim) closed: Option<CloseReport>,
    /// The events that arrived while the process was paused, which it handles when it resumes.
    pub(in crate::sim) mailbox: Vec<Event>,
    /// The in-memory register values of each bundle that the process has acquired.
    pub(in crate::sim) memory: BTreeMap<BundleId, Memory>,
    pub(in crate::sim) cache: Cache,
    pub(in crate::sim) connections: Connections,
    /// The process's latest health check. `None` until a check first fails, because earlier checks
    /// are not simulated.
    pub(in crate::sim) last_check: Option<LastCheck>,
    /// The session that the process had when its health check last failed, if any.
    pub(in crate::sim) unhealthy_in: Option<SessionToken>,
    /// The hooks that the process has called and that have not ended.
    pub(in crate::sim) hooks: BTreeMap<HookId, RunningHook>,
    /// The bundles that the process served after its last protocol step, with their fencing tokens.
    pub(in crate::sim) serves: BTreeMap<BundleId, Fence>,
}

impl Node {
    /// Returns the fencing token with which the process serves `bundle` at the simulation time
    /// `true_time`, or `None` if it does not serve it.
    pub(in crate::sim) fn is_mine(&self, true_time: Tick, bundle: &BundleId) -> Option<Fence> {
        match self.protocol.is_mine(self.clock.local(true_time), bundle) {
            Mine::Yes { fence } => Some(fence),
            _ => None,
        }
    }

    /// Returns the bundle that holds a key, and its fencing token, if the process is running and
    /// serves that bundle.
    pub(in crate::sim) fn serving(
        &self,
        true_time: Tick,
        (namespace, key): &Key,
    ) -> Option<(BundleId, Fence)> {
        if self.state != ProcessState::Running {
            return None;
        }
        let (bundle, _) = self.protocol.table().at_key(namespace, *key)?;
        Some((bundle.clone(), self.is_mine(true_time, bundle)?))
    }

    /// Recomputes `serves`, the bundles that the process serves at the simulation time `true_time`.
    pub(in crate::sim) fn refresh(&mut self, true_time: Tick) {
        let held = self.protocol.held().map(|(bundle, _)| bundle.clone());
        let held: Vec<BundleId> = held.collect();
        self.serves = held
            .into_iter()
            .filter_map(|bundle| {
                self.is_mine(true_time, &bundle)
                    .map(|fence| (bundle, fence))
            })
            .collect();
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.broker, self.state)
    }
}
