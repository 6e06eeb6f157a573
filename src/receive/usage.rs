//! The memory in use under a limit, and the resulting pressure. Lock-free.

use crate::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// Queues may grow while usage is below this percentage of the limit.
pub const GROWTH_STOPS_PERCENT: u64 = 75;

/// Queues shrink when usage exceeds this percentage of the limit.
pub const SHRINK_STARTS_PERCENT: u64 = 95;

/// The number of bytes in use, and how often queues had to shrink.
///
/// A reservation succeeds if the usage before it is at most the limit, whatever its size. So a
/// large reservation waits no longer than a small one, and one that is larger than the limit
/// succeeds, too. The usage exceeds the limit by at most one reservation, apart from forced ones.
#[derive(Debug)]
pub(super) struct Usage {
    /// The limit in bytes, or `None` if there is no limit.
    limit: Option<u64>,
    used: AtomicU64,
    /// The pressure level. Level 1 begins where queues start to shrink, level 2 at twice that
    /// usage, level 3 at four times, and so on. It returns to 0 only when queues may grow again, so
    /// a usage that oscillates around a threshold shrinks them only once.
    level: AtomicU32,
    /// How many times all queues have been asked to halve their size.
    halvings: AtomicU64,
    /// How many times a reservation has left the usage above the limit.
    overruns: AtomicU64,
}

impl Usage {
    /// Creates a usage counter with a limit in bytes. Zero means no limit.
    pub(super) fn new(limit: u64) -> Self {
        Self {
            limit: (limit > 0).then_some(limit),
            used: AtomicU64::new(0),
            level: AtomicU32::new(0),
            halvings: AtomicU64::new(0),
            overruns: AtomicU64::new(0),
        }
    }

    pub(super) fn limit(&self) -> Option<u64> {
        self.limit
    }

    pub(super) fn used(&self) -> u64 {
        self.used.load(Ordering::SeqCst)
    }

    pub(super) fn halvings(&self) -> u64 {
        self.halvings.load(Ordering::Acquire)
    }

    pub(super) fn overruns(&self) -> u64 {
        self.overruns.load(Ordering::Acquire)
    }

    /// Returns whether memory usage is low enough for queues to grow.
    pub(super) fn may_grow(&self) -> bool {
        self.allows_growth(self.used())
    }

    /// Reserves regardless of the limit, for data that already exists.
    pub(super) fn force_reserve(&self, bytes: u64) {
        let before = self.used.fetch_add(bytes, Ordering::SeqCst);
        self.raise_pressure_level(before.saturating_add(bytes));
    }

    /// Reserves `bytes` unless the usage already exceeds the limit. Returns whether it succeeded.
    pub(super) fn reserve(&self, bytes: u64) -> bool {
        let add = |used: u64| {
            let is_within_limit = self.limit.is_none_or(|limit| used <= limit);
            used.checked_add(bytes).filter(|_| is_within_limit)
        };
        let before = self
            .used
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, add);
        if let Ok(before) = before {
            self.raise_pressure_level(before.saturating_add(bytes));
        }
        before.is_ok()
    }

    /// Releases reserved bytes.
    pub(super) fn release(&self, bytes: u64) {
        let before = self.used.fetch_sub(bytes, Ordering::SeqCst);
        let after = before.checked_sub(bytes);
        let after = after.expect("cannot release more than is reserved");
        if self.level.load(Ordering::Acquire) > 0 && self.allows_growth(after) {
            self.level.store(0, Ordering::Release);
        }
    }

    fn allows_growth(&self, used: u64) -> bool {
        self.limit
            .is_none_or(|limit| hundredths(used) < percent_of(limit, GROWTH_STOPS_PERCENT))
    }

    /// Raises the pressure level to match a usage of `used` bytes. Each new level asks all queues
    /// to halve their size once.
    fn raise_pressure_level(&self, used: u64) {
        let Some(limit) = self.limit else { return };
        if used > limit {
            self.overruns.fetch_add(1, Ordering::AcqRel);
        }
        let threshold = percent_of(limit, SHRINK_STARTS_PERCENT);
        let above =
            |level: u32| hundredths(used) > threshold.saturating_mul(1_u128 << level.min(64));
        let higher = |level| above(level).then(|| level + 1);
        while self
            .level
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, higher)
            .is_ok()
        {
            self.halvings.fetch_add(1, Ordering::AcqRel);
        }
    }
}

/// Returns `percent` percent of `limit`, in hundredths of a byte to avoid rounding.
fn percent_of(limit: u64, percent: u64) -> u128 {
    u128::from(limit) * u128::from(percent)
}

fn hundredths(bytes: u64) -> u128 {
    u128::from(bytes) * 100
}
