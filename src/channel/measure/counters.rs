//! The counters behind [`Served::record_traffic`](crate::Served::record_traffic).

use super::work::WorkCounter;
use crate::clock::{Clock, Tick};
use crate::ids::{BundleId, Fence};
use crate::planner::Traffic;
use crate::sync::Mutex;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

// Keys have 32 bits, so these two values are not keys.
const NO_KEY: u64 = u64::MAX;
const SEVERAL_KEYS: u64 = u64::MAX - 1;

/// Counts the traffic of one ownership of a bundle.
#[derive(Debug)]
pub(crate) struct TrafficCounter {
    pub(crate) bundle: BundleId,
    pub(crate) fence: Fence,
    /// When `acquire` ended, in nanoseconds of the broker's clock.
    opened_at: AtomicU64,
    messages: AtomicU64,
    bytes: AtomicU64,
    /// The only key that has been routed to the bundle, [`NO_KEY`] or [`SEVERAL_KEYS`].
    routed_key: AtomicU64,
    /// The counter of requests and CPU time, or `None` unless the broker uses `balance_by_cpu`.
    pub(crate) work: Option<Arc<WorkCounter>>,
}

impl TrafficCounter {
    #[inline]
    pub(crate) fn record(&self, messages: usize, bytes: usize) {
        self.messages.fetch_add(messages as u64, Relaxed);
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Records that a request for `key` was routed to the bundle, for estimating its number of
    /// topics. Only the first two distinct keys cause a write to memory.
    #[inline]
    pub(crate) fn note_key(&self, key: u32) {
        let key = u64::from(key);
        let update = |known| match known {
            NO_KEY => Some(key),
            SEVERAL_KEYS => None,
            _ => (known != key).then_some(SEVERAL_KEYS),
        };
        let _ = self.routed_key.fetch_update(Relaxed, Relaxed, update);
    }

    /// A lower bound for the number of topics. The splitter only needs to know whether there are
    /// two, because a cut cannot divide the traffic of a single key.
    pub(crate) fn topics_min(&self) -> u64 {
        match self.routed_key.load(Relaxed) {
            NO_KEY => 0,
            SEVERAL_KEYS => 2,
            _ => 1,
        }
    }

    pub(crate) fn opened_at(&self) -> Tick {
        Tick::from_nanos(self.opened_at.load(Relaxed))
    }

    /// Returns the messages and bytes recorded since the last call, and resets both counts.
    pub(crate) fn take(&self) -> Counts {
        Counts {
            messages: self.messages.swap(0, Relaxed),
            bytes: self.bytes.swap(0, Relaxed),
        }
    }
}

/// The traffic between two measurements.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) messages: u64,
    bytes: u64,
}

impl Counts {
    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            messages: self.messages.saturating_add(other.messages),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    pub(crate) const fn is_zero(self) -> bool {
        self.messages == 0 && self.bytes == 0
    }

    /// Converts the counts into rates per second. Recorded traffic has no direction, so all of it
    /// is reported as incoming.
    pub(crate) fn rate_over(self, time: Duration) -> Traffic {
        Traffic {
            message_rate_in: self.messages as f64 / time.as_secs_f64(),
            throughput_in: self.bytes as f64 / time.as_secs_f64(),
            ..Traffic::default()
        }
    }
}

/// Creates a counter for each bundle that a broker opens, and passes it to the meter.
///
/// The meter holds the counters and not the bundles. So it never delays a `release`, and it still
/// sees the traffic of a bundle that has left since the last measurement.
#[derive(Debug)]
pub(crate) struct TrafficCounters {
    clock: Arc<dyn Clock>,
    counts_work: bool,
    /// Guards the counters that the meter has not seen yet. Held to add one or to take all.
    added: Mutex<Vec<Arc<TrafficCounter>>>,
}

impl TrafficCounters {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            counts_work: false,
            added: Mutex::default(),
        }
    }

    /// Creates a source of counters that count requests and CPU time as well as traffic.
    pub(crate) fn with_work(clock: Arc<dyn Clock>) -> Self {
        Self {
            counts_work: true,
            ..Self::new(clock)
        }
    }

    pub(crate) fn add(&self, bundle: BundleId, fence: Fence) -> Arc<TrafficCounter> {
        let counter = Arc::new(TrafficCounter {
            bundle,
            fence,
            opened_at: AtomicU64::new(self.clock.now().nanos()),
            messages: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            routed_key: AtomicU64::new(NO_KEY),
            work: self.counts_work.then(Arc::default),
        });
        self.added.lock().push(Arc::clone(&counter));
        counter
    }

    /// Records that the `acquire` hook of the counter's bundle has just ended, so that its traffic
    /// rate is measured from now on.
    pub(crate) fn mark_opened(&self, counter: &TrafficCounter) {
        counter.opened_at.store(self.clock.now().nanos(), Relaxed);
    }

    pub(crate) fn take_added(&self) -> Vec<Arc<TrafficCounter>> {
        mem::take(&mut self.added.lock())
    }
}
