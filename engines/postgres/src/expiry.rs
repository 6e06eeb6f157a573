//! Proves that a lease is over, by the monotonic clock of the observer.
//!
//! The server's clock is a wall clock and may jump, so it proves nothing. Instead each heartbeat
//! increments a counter. An observer that sees the same count for a whole TTL knows that the last
//! heartbeat was sent at least that long ago.

use deedbook::clock::Tick;
use std::collections::BTreeMap;
use std::time::Duration;

/// An observer's clock may run this much faster than that of the lease holder.
const DRIFT: f64 = 1.01;

/// A lease as the server shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lease {
    pub(crate) token: u64,
    pub(crate) beats: u64,
    pub(crate) ttl: Duration,
}

/// When each lease was first seen with its current heartbeat count.
#[derive(Debug, Default)]
pub(crate) struct Observer(BTreeMap<Lease, Tick>);

impl Observer {
    /// Takes all leases of an answer that arrived at `now`. Returns the time that each has left.
    pub(crate) fn observe(&mut self, now: Tick, leases: &[Lease]) -> Vec<(Lease, Duration)> {
        let since = |lease: &Lease| (*lease, self.0.get(lease).copied().unwrap_or(now));
        self.0 = leases.iter().map(since).collect();
        let left = |(lease, since): (&Lease, &Tick)| {
            (*lease, since.after(lease.ttl.mul_f64(DRIFT)).since(now))
        };
        self.0.iter().map(left).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_count_runs_out() {
        let mut observer = Observer::default();
        let mut left = |millis, beats| {
            let (token, ttl) = (1, Duration::from_secs(10));
            let now = Tick::ZERO.after(Duration::from_millis(millis));
            observer.observe(now, &[Lease { token, beats, ttl }])[0].1
        };
        assert!(!left(0, 1).is_zero());
        assert!(!left(10_000, 1).is_zero(), "this clock may be fast");
        assert!(left(20_000, 2) > Duration::from_secs(10));
        assert!(left(30_200, 2).is_zero());
    }
}
