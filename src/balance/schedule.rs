//! When the leader balances.

use std::time::Duration;

/// How often the leader balances, and which reports count.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schedule {
    /// The time from the start of one round to the start of the next. Default: 60 s, as in Apache
    /// Pulsar.
    pub interval: Duration,
    /// How long a report counts. A broker with an older report is excluded from a round.
    /// Default: 180 s.
    pub report_ttl: Duration,
    /// How many reports of moves to keep, and how many of splits. Default: 1000 of each.
    pub reports_kept: usize,
    /// How long no round begins after a broker has given its bundles away or is gone, as during a
    /// rolling restart, for 30 such pauses in a row at most. A broker in a crash loop causes none.
    /// [`ByCount`](super::ByCount) takes the whole pause only in a deploy with surge, or from the
    /// second restart on. For the same time, new brokers that may be the surge of a deploy get only
    /// a tenth of all bundles.
    /// Default: none; 60 s if a strategy is given without a schedule.
    #[doc(alias = "rollout_pause")]
    pub roll_out_pause: Duration,
}

impl Default for Schedule {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(60),
            report_ttl: Duration::from_secs(180),
            reports_kept: 1000,
            roll_out_pause: Duration::ZERO,
        }
    }
}

impl Schedule {
    /// The default, with a pause for rolling restarts.
    pub(crate) fn with_pause() -> Self {
        Self {
            roll_out_pause: Duration::from_secs(60),
            ..Self::default()
        }
    }
}
