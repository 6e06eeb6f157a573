//! Proves that a lease is over, by the monotonic clock of the observer.
//!
//! The server's clock is a wall clock and may jump, so it proves nothing. Instead each heartbeat
//! increments a counter. An observer that sees the same count for a whole TTL knows that the last
//! heartbeat was sent at least that long ago.

use deedbook::clock::Tick;
use std::collections::BTreeMap;
use std::mem::take;
use std::ops::Range;
use std::time::Duration;

/// The factor by which an observer's clock may run faster than that of the lease holder.
const DRIFT: f64 = 1.01;

/// A session's lease as the server lists it: its token, its heartbeat count and its TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lease {
    pub(crate) token: u64,
    pub(crate) beats: u64,
    pub(crate) ttl: Duration,
}

/// Measures how long each lease has gone without a heartbeat.
///
/// A failed or slow query adds at most `step` to that time. Counting a whole database outage would
/// expire live brokers, whose heartbeats cannot arrive either. Restarting the measurement instead
/// would let repeated failures keep a dead session alive.
#[derive(Debug)]
pub(crate) struct Observer {
    step: Duration,
    /// The time that counts towards expiry, which leaves out most of an outage. It never advances
    /// faster than the clock.
    elapsed: Duration,
    /// When the answer to the last query for the leases arrived.
    answered_at: Tick,
    has_failed: bool,
    first_seen: BTreeMap<Lease, Duration>,
}

impl Observer {
    pub(crate) const fn new(step: Duration) -> Self {
        Self {
            step,
            elapsed: Duration::ZERO,
            answered_at: Tick::ZERO,
            has_failed: false,
            first_seen: BTreeMap::new(),
        }
    }

    pub(crate) const fn note_failure(&mut self) {
        self.has_failed = true;
    }

    /// Forgets how long the leases have gone without a heartbeat, so that each gets a full TTL from
    /// the next listing.
    pub(crate) fn restart(&mut self) {
        self.first_seen.clear();
    }

    /// Records the leases that a query has listed, and returns the time that each has left. `call`
    /// runs from sending the query to receiving its answer.
    pub(crate) fn observe(
        &mut self,
        call: Range<Tick>,
        leases: &[Lease],
    ) -> Vec<(Lease, Duration)> {
        let gap = call.end.since(self.answered_at);
        let stalled = call.end.since(call.start).saturating_sub(self.step);
        self.elapsed += match take(&mut self.has_failed) {
            true => gap.min(self.step),
            false => gap.saturating_sub(stalled),
        };
        self.answered_at = call.end;
        let now = self.elapsed;
        let since = |lease: &Lease| (*lease, self.first_seen.get(lease).copied().unwrap_or(now));
        self.first_seen = leases.iter().map(since).collect();
        let left = |(lease, since): (&Lease, &Duration)| {
            (
                *lease,
                lease.ttl.mul_f64(DRIFT).saturating_sub(now - *since),
            )
        };
        self.first_seen.iter().map(left).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the time left of a lease of 10 s, after a call from one second to another.
    fn left(observer: &mut Observer, seconds: Range<u32>, beats: u64) -> Duration {
        let token = 1;
        let ttl = SECOND * 10;
        let [start, end] =
            [seconds.start, seconds.end].map(|second| Tick::ZERO.after(SECOND * second));
        observer.observe(start..end, &[Lease { token, beats, ttl }])[0].1
    }

    #[test]
    fn only_an_unchanged_count_runs_out() {
        let observer = &mut Observer::new(SECOND);
        assert!(!left(observer, 0..0, 1).is_zero());
        assert!(
            !left(observer, 10..10, 1).is_zero(),
            "this clock may be fast"
        );
        assert!(left(observer, 20..20, 2) > SECOND * 10);
        assert!(left(observer, 31..31, 2).is_zero());
    }

    #[test]
    fn outage_or_stall_counts_as_one_step() {
        let observer = &mut Observer::new(SECOND);
        left(observer, 0..0, 1);
        observer.note_failure();
        assert!(left(observer, 60..60, 1) > SECOND * 9);
        assert!(left(observer, 60..120, 1) > SECOND * 8);
    }

    #[test]
    fn lease_expires_although_every_other_call_fails() {
        let observer = &mut Observer::new(SECOND);
        let has_run_out = |round: u32| {
            observer.note_failure();
            left(observer, 2 * round..2 * round, 1).is_zero()
        };
        assert_eq!((0..20).position(has_run_out), Some(11));
    }
}
