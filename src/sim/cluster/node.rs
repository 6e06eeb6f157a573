//! One process of a broker: a real protocol with its own clock and its own place in the log.

use super::client_request::Memory;
use super::counter_cache::Cache;
use super::event::Event;
use super::local_clock::LocalClock;
use super::network::Link;
use super::running_hook::RunningHook;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence};
use crate::log::{EventLog, TailItem};
use crate::protocol::{CloseReport, HookId, Mine, Protocol};
use crate::table::Feed;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

/// Whether a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Life {
    /// It runs.
    Running,
    /// It stands still and does not know it. Its messages wait in its mailbox.
    Paused,
    /// It has crashed or closed.
    Ended,
}

/// A process.
pub(super) struct Node {
    pub(super) broker: BrokerId,
    pub(super) life: Life,
    pub(super) clock: LocalClock,
    pub(super) clock_has_jumped: bool,
    pub(super) protocol: Protocol,
    /// The log as this process reads it.
    pub(super) log: Arc<dyn EventLog>,
    /// Whether it runs an older version, which does not know the newest rules.
    pub(super) is_older: bool,
    pub(super) feed: Feed,
    pub(super) link: Link,
    /// Whether its next read of the tail is scheduled, or it reads no further.
    pub(super) reads: bool,
    /// The last items of its tail, while that repeats itself.
    pub(super) recent: VecDeque<TailItem>,
    /// The true time at which it will be woken.
    pub(super) wakes_at: Option<Tick>,
    /// Whether it has ever taken commands.
    pub(super) was_ready: bool,
    /// Whether it was asked to close.
    pub(super) is_closing: bool,
    /// Whether its hooks are async, so that an overdue one can be dropped.
    pub(super) is_async: bool,
    /// How it closed, if it did.
    pub(super) closed: Option<CloseReport>,
    /// The events that came while it stood still.
    pub(super) mailbox: Vec<Event>,
    /// The data of the bundles that it has acquired.
    pub(super) memory: BTreeMap<BundleId, Memory>,
    pub(super) cache: Cache,
    /// The hooks that it has called and that have not ended.
    pub(super) hooks: BTreeMap<HookId, RunningHook>,
    /// The bundles to which it would have answered "mine" after its last step.
    pub(super) serves: BTreeMap<BundleId, Fence>,
}

impl Node {
    /// The fence with which it answers "mine" for a bundle at a true time; none if it does not.
    pub(super) fn is_mine(&self, truth: Tick, bundle: &BundleId) -> Option<Fence> {
        match self.protocol.is_mine(self.clock.local(truth), bundle) {
            Mine::Yes { fence } => Some(fence),
            _ => None,
        }
    }

    /// Updates the bundles to which it answers "mine".
    pub(super) fn refresh(&mut self, truth: Tick) {
        let held = self.protocol.held().map(|(bundle, _)| bundle.clone());
        let held: Vec<BundleId> = held.collect();
        self.serves = held
            .into_iter()
            .filter_map(|bundle| self.is_mine(truth, &bundle).map(|fence| (bundle, fence)))
            .collect();
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.broker, self.life)
    }
}
