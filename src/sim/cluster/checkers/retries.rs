//! Checks that brokers back off when hooks fail. Without commands and other faults, a bundle may
//! get a burst of attempts, and then one per ten retry intervals: six a minute by default. Lookups
//! do not raise this limit. An attempt is one failed hook and a few changes in the log.

use super::Violation;
use crate::clock::Tick;
use crate::ids::BundleId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of attempts to open a bundle that are allowed in a burst, in addition to two for each
/// broker.
const BURST: u32 = 10;

/// The minimum average time between attempts to open a bundle after the initial burst, as a number
/// of retry intervals.
const INTERVALS: u32 = 10;

/// The number of changes in the log that one attempt to open a bundle may cause, in addition to one
/// for each broker that may lose a race for it.
const CHANGES: u32 = 4;

/// A kind of retry work whose rate is limited for each bundle: failed hooks, or changes in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::sim) enum Work {
    FailedHook,
    Change,
}

/// The time and the cluster state from which the limit on retries is computed.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct Conditions {
    pub(in crate::sim) now: Tick,
    /// The time of the last fault or membership change, which may restart a backoff.
    pub(in crate::sim) stable_since: Tick,
    pub(in crate::sim) brokers: u32,
    pub(in crate::sim) retry_interval: Duration,
}

/// Checks the rate of retries, with a leaky bucket for each bundle and kind of [`Work`].
#[derive(Debug, Default)]
pub(in crate::sim) struct Retries(BTreeMap<(BundleId, Work), Bucket>);

#[derive(Debug, Default)]
struct Bucket {
    since: Tick,
    count: u32,
    empty_at: Tick,
}

impl Retries {
    /// Resets the retry counts of a bundle, because a command has asked for new work on it.
    pub(in crate::sim) fn reset(&mut self, bundle: &BundleId) {
        for work in [Work::FailedHook, Work::Change] {
            self.0.remove(&(bundle.clone(), work));
        }
    }

    pub(in crate::sim) fn count(
        &mut self,
        bundle: &BundleId,
        work: Work,
        conditions: Conditions,
    ) -> Result<(), Violation> {
        let Conditions { now, brokers, .. } = conditions;
        let attempt = conditions.retry_interval * INTERVALS;
        let (what, cost) = match work {
            Work::FailedHook => ("failed hooks", attempt),
            Work::Change => ("changes in the log", attempt / (CHANGES + brokers)),
        };
        let bucket = self.0.entry((bundle.clone(), work)).or_default();
        if bucket.empty_at <= now || bucket.since <= conditions.stable_since {
            bucket.since = now;
            bucket.count = 0;
            bucket.empty_at = now;
        }
        bucket.count += 1;
        bucket.empty_at = bucket.empty_at.after(cost);
        if bucket.empty_at.since(now) <= attempt * (BURST + 2 * brokers) {
            return Ok(());
        }
        Err(Violation::TooManyRetries {
            bundle: bundle.clone(),
            what,
            count: bucket.count,
            within: now.since(bucket.since),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `work` at the given times, in seconds, stays within the retry limit, with
    /// three brokers and a retry interval of one second.
    fn allows(work: Work, seconds: impl IntoIterator<Item = u64>) -> bool {
        let bundle = "t/n/0x00000000_0xffffffff".parse().unwrap();
        let mut retries = Retries::default();
        seconds.into_iter().all(|second| {
            let conditions = Conditions {
                now: Tick::ZERO.after(Duration::from_secs(1 + second)),
                stable_since: Tick::ZERO,
                brokers: 3,
                retry_interval: Duration::from_secs(1),
            };
            retries.count(&bundle, work, conditions).is_ok()
        })
    }

    #[test]
    fn exponential_backoff_passes_and_a_fixed_interval_does_not() {
        let backoff = [0, 1, 3, 7, 15].into_iter().chain((31..3_600).step_by(30));
        assert!(allows(Work::FailedHook, backoff.clone()));
        assert!(allows(Work::Change, backoff.flat_map(|at| [at; 4])));
        assert!(!allows(Work::FailedHook, 0..60));
        assert!(!allows(Work::Change, (0..60).flat_map(|at| [at; 4])));
    }

    #[test]
    fn idle_time_does_not_increase_the_burst() {
        assert!(!allows(
            Work::FailedHook,
            [0].into_iter().chain([3_600; 17])
        ));
    }
}
