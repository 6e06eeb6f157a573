//! Smooths the load of a broker, as a part of its report.

use crate::ids::BundleId;
use crate::planner::error::check_numbers;
use crate::planner::input::score;
use crate::planner::{BrokerLoad, BundleLoad, Constraints, Error, Mode, Score, Smoothed, Weights};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

/// Bandwidths are compared in steps of this many bytes per second.
const BANDWIDTH_STEP: f64 = 1e5;
/// Message rates are compared in steps of this many messages per second.
const RATE_STEP: f64 = 100.0;
/// The numbers of topics, producers and consumers together are compared in steps of this many.
const SESSIONS_STEP: f64 = 500.0;

/// How a broker smooths its load. The defaults are those of Apache Pulsar 5.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SmootherConfig {
    /// The weight of the history in the smoothed load. Default: 0.9.
    pub history_ratio: f64,
    /// The weight of each resource in the broker's load. Default: [`Weights::default()`].
    pub weights: Weights,
    /// How many of the busiest bundles to report. Default: 10.
    pub top_bundles_max: usize,
    /// Whether to report bundles of namespaces that are restricted to some brokers or belong to an
    /// anti-affinity group. Default: `false`.
    pub bound_bundles: bool,
}

impl Default for SmootherConfig {
    fn default() -> Self {
        Self {
            history_ratio: 0.9,
            weights: Weights::default(),
            top_bundles_max: 10,
            bound_bundles: false,
        }
    }
}

check_numbers!(SmootherConfig: history_ratio; weights);

/// Smooths the load of one broker from report to report, like the brokers of Apache Pulsar's
/// extensible load manager.
///
/// A broker adds the result to its report. Only the reference mode of the transfer strategy and
/// placement by reported usage need it.
///
/// # Examples
///
/// ```
/// use deedbook::planner::{BrokerLoad, Constraints, Resource, Smoother};
///
/// let mut smoother = Smoother::default();
/// let mut usage = |percent| {
///     let mut load = BrokerLoad {
///         cpu: Some(Resource::new(percent, 100.0)),
///         ..BrokerLoad::default()
///     };
///     load.smoothed = Some(smoother.smooth(&load, &Constraints::default()));
///     // Report it with `channel.report_load(load)`.
///     load.smoothed.map(|smoothed| (smoothed.usage * 100.0).round())
/// };
/// assert_eq!(usage(50.0), Some(50.0));
/// assert_eq!(usage(100.0), Some(55.0));
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Smoother {
    config: SmootherConfig,
    /// The smoothed usage and the smoothed bytes per second of the last report.
    before: Option<(f64, f64)>,
}

impl Smoother {
    /// Creates a smoother without history, which returns the first load unchanged.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn new(config: SmootherConfig) -> Result<Self, Error> {
        config.check()?;
        Ok(Self {
            config,
            before: None,
        })
    }

    /// Smooths the current load of the broker and returns what to add to its report. Leaves out
    /// bundles that the constraints keep on their broker.
    pub fn smooth(&mut self, load: &BrokerLoad, constraints: &Constraints) -> Smoothed {
        let history = self.config.history_ratio;
        let score = score::score(load, self.config.weights, Mode::Reference);
        let usage = score.as_ref().map_or(0.0, Score::ratio);
        let now = (usage, load.traffic.bytes());
        let smooth = |before: f64, now: f64| history * before + (1.0 - history) * now;
        let (usage, throughput) = self.before.map_or(now, |before| {
            (smooth(before.0, now.0), smooth(before.1, now.1))
        });
        self.before = Some((usage, throughput));
        Smoothed {
            usage,
            throughput,
            top_bundles: Some(self.top_bundles(load, constraints)),
        }
    }

    /// Returns the busiest bundles, the least busy one first.
    fn top_bundles(&self, load: &BrokerLoad, constraints: &Constraints) -> Vec<BundleId> {
        let counts = |bundle: &BundleId| {
            constraints.keep(bundle).is_none()
                && (self.config.bound_bundles || !constraints.binds(bundle.namespace()))
        };
        let known = load.bundles.iter().filter(|(bundle, _)| counts(bundle));
        let mut known: Vec<_> = known
            .filter_map(|(bundle, load)| Some((Reverse(busyness(load.as_ref()?)), bundle)))
            .collect();
        let count = self.config.top_bundles_max.min(known.len());
        if let Some(last) = count.checked_sub(1) {
            known.select_nth_unstable(last);
        }
        known.truncate(count);
        known.sort_unstable();
        let least_first = known.into_iter().rev();
        least_first.map(|(_, bundle)| bundle.clone()).collect()
    }
}

/// Returns the sort key that ranks bundles by how busy they are, the most important value first.
/// The values are rounded to whole steps, so bundles that differ little may compare equal.
fn busyness(load: &BundleLoad) -> [i64; 4] {
    let traffic = &load.short_term;
    let sessions = load.topics as f64 + load.producers as f64 + load.consumers as f64;
    [
        steps(traffic.throughput_in, BANDWIDTH_STEP),
        steps(traffic.throughput_out, BANDWIDTH_STEP),
        steps(traffic.messages(), RATE_STEP),
        steps(sessions, SESSIONS_STEP),
    ]
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "a number out of range becomes the largest one"
)]
fn steps(amount: f64, step: f64) -> i64 {
    (amount / step).round() as i64
}
