//! The safe mode of the threshold strategy.

use super::{LOWER_BOUNDARY_SHARE, MARGIN, ThresholdShedder};
use crate::planner::common::demand::Demand;
use crate::planner::common::rebalancer::{Participant, Rebalancer};
use crate::planner::input::score;
use crate::planner::{Measure, StopReason, Trigger};
use std::collections::BTreeMap;

/// The average score of all brokers, in points.
#[derive(Clone, Copy, Debug)]
struct Averages {
    /// The average of the scores that are smoothed over earlier rounds.
    smoothed: f64,
    /// The average of this round's scores.
    current: f64,
}

impl ThresholdShedder {
    pub(super) fn decide_safely(&mut self, rebalancer: &mut Rebalancer<'_>) {
        let averages = self.record_loads(rebalancer);
        let participants = rebalancer.hottest_first();
        for participant in &participants {
            self.relieve(rebalancer, participant, averages);
        }
        if self.config.lower_boundary && rebalancer.draft.is_empty() {
            self.fill_the_coldest(rebalancer, &participants, averages);
        }
    }

    /// Records the load of all brokers, including those that cannot shed in this round.
    fn record_loads(&mut self, rebalancer: &mut Rebalancer<'_>) -> Averages {
        let draft = &mut rebalancer.draft;
        let mut points = BTreeMap::new();
        for (broker, _) in draft.brokers() {
            let score = draft.verdict(broker);
            let score = score.and_then(|verdict| verdict.score.as_ref());
            points.extend(score.map(|score| (broker, score.points)));
        }
        let ratios = points
            .iter()
            .map(|(broker, points)| (*broker, points / 100.0));
        self.history.smooth(ratios, self.config.history_ratio);
        self.show_usage(draft);
        Averages {
            smoothed: score::average(self.usage().values().map(|usage| usage * 100.0)),
            current: score::average(points.into_values()),
        }
    }

    /// Sheds from one broker if it is far above the average.
    fn relieve<'a>(
        &self,
        rebalancer: &mut Rebalancer<'a>,
        participant: &Participant<'a>,
        averages: Averages,
    ) {
        let threshold = self.config.threshold_points;
        let smoothed = self.usage_of(participant.broker.id) * 100.0;
        let current = participant.points;
        let stopped = if smoothed < averages.smoothed + threshold {
            StopReason::NearAverage {
                smoothed,
                current,
                average: averages.smoothed,
                threshold,
            }
        } else if current < averages.current + threshold || current <= averages.current {
            StopReason::HistoryOnly {
                smoothed,
                current,
                average: averages.current,
                threshold,
            }
        } else {
            let trigger = Trigger::AboveAverage {
                smoothed,
                current,
                average: averages.smoothed,
                threshold,
            };
            let above = current - averages.current;
            let demand = self.demand(participant, above, above - threshold + MARGIN * 100.0);
            rebalancer.relieve(participant, trigger, demand);
            return;
        };
        rebalancer.draft.stop(participant.broker.id, stopped);
    }

    /// If a broker is far below the average, sheds from the most loaded broker that has several
    /// bundles and has not yet been chosen to shed in this round.
    fn fill_the_coldest<'a>(
        &self,
        rebalancer: &mut Rebalancer<'a>,
        participants: &[Participant<'a>],
        averages: Averages,
    ) {
        let threshold = self.config.threshold_points;
        let is_far_below = |participant: &Participant<'_>| {
            self.usage_of(participant.broker.id) * 100.0 < averages.smoothed - threshold
                && participant.points < averages.current - threshold
        };
        let top = participants.iter().find(|participant| {
            let verdict = rebalancer.draft.verdict(participant.broker.id);
            let tried = verdict.is_none_or(|verdict| verdict.triggered.is_some());
            !tried && participant.broker.load.bundles.len() > 1
        });
        if let Some(top) = top.filter(|_| participants.iter().any(is_far_below)) {
            let trigger = Trigger::MostLoaded {
                smoothed: self.usage_of(top.broker.id) * 100.0,
                average: averages.smoothed,
            };
            let enough = threshold * LOWER_BOUNDARY_SHARE;
            let most = enough.max(top.points - averages.current);
            rebalancer.relieve(top, trigger, self.demand(top, most, enough));
        }
    }

    /// Returns a demand to shed at most `most` points, stopping at `enough`. The configured minimum
    /// applies only if the demand is measured in bytes.
    fn demand(&self, participant: &Participant<'_>, most: f64, enough: f64) -> Demand {
        let demand = participant.demand(most, enough);
        let minimum = match demand.measure {
            Measure::Bytes => self.config.throughput_min,
            Measure::Messages => 0.0,
        };
        Demand { minimum, ..demand }
    }
}
