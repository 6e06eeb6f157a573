//! Ranks the brokers by the load that they report, for the reference mode.

use super::config::Config;
use super::reason::Uneven;
use super::statistics::{Extreme, Statistics};
use crate::ids::BrokerId;
use crate::planner::{BrokerLoad, Smoothed};

/// A broker with a report.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReportedBroker<'a> {
    pub(super) broker: &'a BrokerId,
    pub(super) load: &'a BrokerLoad,
    pub(super) smoothed: &'a Smoothed,
}

/// The brokers by load. The most loaded ones are taken one by one; the least loaded one stays until
/// it has received a bundle.
#[derive(Debug)]
pub(super) struct Ranking<'a> {
    /// The brokers, least loaded first; ties are broken by name. Includes brokers with old reports.
    brokers: Vec<ReportedBroker<'a>>,
    bottom: usize,
    top: usize,
    served: usize,
    count: f64,
    squares: f64,
    statistics: Statistics,
}

impl<'a> Ranking<'a> {
    /// Ranks brokers. Returns `None` if all reports are too old.
    pub(super) fn new(mut brokers: Vec<ReportedBroker<'a>>, config: &Config) -> Option<Self> {
        let mut sum = 0.0;
        let mut squares = 0.0;
        let mut count = 0.0;
        for ReportedBroker { load, smoothed, .. } in &brokers {
            if load.age <= config.report_age_max {
                sum += smoothed.usage;
                squares += smoothed.usage * smoothed.usage;
                count += 1.0;
            }
        }
        brokers.sort_by(|a, b| a.smoothed.usage.total_cmp(&b.smoothed.usage));
        (count > 0.0).then(|| Self {
            bottom: 0,
            top: brokers.len(),
            served: 0,
            count,
            squares,
            statistics: Statistics::from_sums(sum, squares, count),
            brokers,
        })
    }

    pub(super) const fn statistics(&self) -> Statistics {
        self.statistics
    }

    /// Whether one more broker may shed.
    pub(super) fn has_next_source(&self, config: &Config) -> bool {
        self.served < config.brokers_max && self.bottom + 1 < self.top
    }

    /// Returns the most loaded broker that has not had its turn to shed yet.
    fn peek_top(&self) -> Option<ReportedBroker<'a>> {
        let index = self.top.checked_sub(1)?;
        self.brokers.get(index).copied()
    }

    /// Returns the most loaded broker that has not had its turn to shed yet, and marks it as having
    /// had its turn.
    pub(super) fn take_top(&mut self) -> Option<ReportedBroker<'a>> {
        let top = self.peek_top()?;
        self.top -= 1;
        Some(top)
    }

    /// Returns the least loaded broker that has received nothing yet.
    pub(super) fn peek_bottom(&self) -> Option<ReportedBroker<'a>> {
        self.brokers.get(self.bottom).copied()
    }

    /// Returns why bundles should move; `None` if the cluster is even.
    pub(super) fn uneven(&self, config: &Config) -> Option<Uneven> {
        let extreme = |reported: Option<ReportedBroker<'_>>| {
            reported.map(|reported| Extreme {
                usage: reported.smoothed.usage,
                throughput: reported.smoothed.throughput,
            })
        };
        match (extreme(self.peek_top()), extreme(self.peek_bottom())) {
            (Some(top), Some(bottom)) => self.statistics.uneven(top, bottom, config),
            _ if self.statistics.deviation > config.deviation_target => Some(Uneven::Deviation),
            _ => None,
        }
    }

    /// Updates the standard deviation after `load` has moved from a broker with the load `from` to
    /// the least loaded one, whose load was `to`. The average stays the same, and the next least
    /// loaded broker becomes the receiver.
    pub(super) fn moved(&mut self, from: f64, to: f64, load: f64) {
        let from_after = (from - load).max(0.0);
        let to_after = to + load;
        self.squares -= from * from + to * to;
        self.squares += from_after * from_after + to_after * to_after;
        let average = self.statistics.average;
        let variance = self.squares / self.count - average * average;
        self.statistics.deviation = variance.abs().sqrt();
        self.bottom += 1;
        self.served += 1;
    }
}
