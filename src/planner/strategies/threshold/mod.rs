//! The threshold strategy: brokers far above the average shed until they are near it.

mod config;
mod history;
mod safe;

pub use config::Config;

use crate::ids::BrokerId;
use crate::planner::common::draft::{Draft, until};
use crate::planner::common::model::{Estimator, Scoring};
use crate::planner::common::unsettled::UnreportedMoves;
use crate::planner::input::score;
use crate::planner::strategies::two_modes::two_modes;
use crate::planner::{BrokerLoad, Measure, Mode, Score, StopReason, Trigger, Wanted};
use history::History;
use std::collections::BTreeMap;

/// How far below the threshold shedding aims to bring a broker; 0.05 is 5 points.
const MARGIN: f64 = 0.05;
/// How much the most loaded broker sheds if another one is far below the average, as a share of the
/// threshold.
const LOWER_BOUNDARY_SHARE: f64 = 0.5;

/// Sheds from every broker whose load is far above the average. The broker sheds its excess over
/// the threshold plus 5 points, converted into a share of its throughput. The biggest bundles go
/// first, and reference mode takes at least one.
///
/// The load is that of the fullest resource, smoothed: nine parts history and one part current
/// report. So a broker sheds for some rounds after it has become even, and a broker that became hot
/// is found late; [`BrokerVerdict`](crate::planner::BrokerVerdict) has both numbers. Resource usage
/// is assumed to be proportional to throughput.
///
/// With [`Config::lower_boundary`], if no broker sheds and one is far below the average, the most
/// loaded broker with more than one bundle sheds an amount equal to half of the threshold. That
/// check adds the round's reports to the smoothed load a second time.
///
/// [`Mode::Reference`] decides like this, as Apache Pulsar does, and leaves the destination to
/// placement. [`Mode::Safe`], the default, differs:
///
/// - A broker sheds only if its current load is far above the average, too, not just its history.
/// - The excess counts as a share of the broker's bytes, or of its messages if it has no bytes. A
///   broker sheds at most what brings it down to the average, and stops once it is 5 points below
///   the threshold.
/// - Each bundle gets its destination before it leaves: the least loaded broker that is allowed to
///   own it. It moves only if the sum of the squares of both scores falls, whether CPU and memory
///   follow messages or bytes.
/// - The history includes each report once, and forgets brokers that have left.
/// - A broker whose report does not show a move yet is excluded, for at most three rounds.
///
/// # Examples
///
/// ```
/// use deedbook::planner::threshold::{Config, ThresholdShedder};
/// use deedbook::planner::{BrokerLoad, ClusterLoad, Constraints, Resource, Shedder};
///
/// let mut load = ClusterLoad::default();
/// for (name, percent) in [("a", 55.0), ("b", 45.0)] {
///     let broker = load.brokers.entry(name.parse()?).or_default();
///     broker.cpu = Some(Resource::new(percent, 100.0));
/// }
/// let mut shedder = ThresholdShedder::new(Config::default())?;
/// let plan = shedder.plan(&load, &Constraints::default());
/// let stopped = plan.brokers[&"a".parse()?].stopped.as_ref().map(ToString::to_string);
/// assert_eq!(
///     stopped.as_deref(),
///     Some("55.0 points with history (55.0 without) are less than 10 above the average of 50.0")
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct ThresholdShedder {
    config: Config,
    history: History,
    estimator: Estimator,
    unreported: UnreportedMoves,
}

two_modes!(ThresholdShedder as Threshold, config => Scoring::by_resources(config.weights));

/// The average load, and the distance above it at which a broker sheds; 1.0 is a fully used
/// resource.
#[derive(Clone, Copy, Debug)]
struct Baseline {
    /// The average of all brokers' smoothed loads.
    average: f64,
    threshold: f64,
}

impl ThresholdShedder {
    /// Returns the smoothed load of each broker after the last round; 1.0 is a fully used resource.
    #[must_use]
    pub const fn usage(&self) -> &BTreeMap<BrokerId, f64> {
        self.history.usage()
    }

    fn usage_of(&self, broker: &BrokerId) -> f64 {
        self.usage().get(broker).copied().unwrap_or_default()
    }

    /// Records the smoothed loads in the verdicts.
    fn show_usage(&self, draft: &mut Draft<'_>) {
        for (broker, usage) in self.usage() {
            if let Some(verdict) = draft.verdict(broker) {
                verdict.smoothed = Some(usage * 100.0);
            }
        }
    }

    fn decide_like_reference(&mut self, draft: &mut Draft<'_>) {
        let baseline = self.smooth(draft);
        for broker in draft.brokers() {
            if baseline.average == 0.0 {
                draft.stop(broker.0, StopReason::AllIdle);
            } else {
                self.shed_if_overloaded(draft, broker, baseline);
            }
        }
        if self.config.lower_boundary && draft.is_empty() && baseline.average != 0.0 {
            self.shed_for_the_coldest(draft);
        }
    }

    /// Adds this round's reports to the smoothed loads, and returns their average with the
    /// threshold.
    fn smooth(&mut self, draft: &mut Draft<'_>) -> Baseline {
        let usage = draft.brokers().map(|(broker, load)| {
            let score = score::score(load, self.config.weights, Mode::Reference);
            (broker, score.as_ref().map_or(0.0, Score::ratio))
        });
        let average = self.history.smooth(usage, self.config.history_ratio);
        self.show_usage(draft);
        Baseline {
            average,
            threshold: self.config.threshold_points / 100.0,
        }
    }

    /// Sheds from one broker if it is far above the average.
    fn shed_if_overloaded<'a>(
        &self,
        draft: &mut Draft<'a>,
        broker: (&'a BrokerId, &'a BrokerLoad),
        baseline: Baseline,
    ) {
        let usage = self.usage_of(broker.0);
        let Baseline { average, threshold } = baseline;
        let verdict = draft.verdict(broker.0);
        let current = verdict.and_then(|verdict| verdict.score.as_ref());
        let current = current.map_or(0.0, |score| score.points);
        if usage < average + threshold {
            let stopped = StopReason::NearAverage {
                smoothed: usage * 100.0,
                current,
                average: average * 100.0,
                threshold: self.config.threshold_points,
            };
            return draft.stop(broker.0, stopped);
        }
        let trigger = Trigger::AboveAverage {
            smoothed: usage * 100.0,
            current,
            average: average * 100.0,
            threshold: self.config.threshold_points,
        };
        draft.trigger(broker.0, trigger);
        let amount = broker.1.traffic.bytes() * (usage - average - threshold + MARGIN);
        self.shed(draft, broker, amount);
    }

    /// Sheds from the most loaded broker if another one is far below the average.
    fn shed_for_the_coldest(&mut self, draft: &mut Draft<'_>) {
        let Baseline { average, threshold } = self.smooth(draft);
        let floor = average - threshold;
        if !draft
            .brokers()
            .any(|(broker, _)| self.usage_of(broker) < floor)
        {
            return;
        }
        let mut top = None;
        let mut highest = floor;
        for broker in draft.brokers() {
            let usage = self.usage_of(broker.0);
            if usage > highest && broker.1.bundles.len() > 1 {
                (top, highest) = (Some(broker), usage);
            }
        }
        let Some(top) = top else {
            return;
        };
        let trigger = Trigger::MostLoaded {
            smoothed: highest * 100.0,
            average: average * 100.0,
        };
        draft.trigger(top.0, trigger);
        let amount = top.1.traffic.bytes() * threshold * LOWER_BOUNDARY_SHARE;
        self.shed(draft, top, amount);
    }

    /// Sheds `amount` bytes per second from a broker. If that is below `throughput_min`, records a
    /// stop reason instead.
    fn shed<'a>(&self, draft: &mut Draft<'a>, broker: (&'a BrokerId, &'a BrokerLoad), amount: f64) {
        let minimum = self.config.throughput_min;
        if amount < minimum {
            let measure = Measure::Bytes;
            let wanted = Wanted {
                measure,
                amount,
                minimum,
            };
            draft.stop(broker.0, StopReason::TooLittle { wanted });
        } else {
            draft.shed(broker, (Measure::Bytes, amount), until(amount));
        }
    }
}
