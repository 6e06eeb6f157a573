//! The overload strategy: brokers above a fixed limit shed until they are below it, whatever the
//! load of the others.

mod config;

pub use config::Config;

use crate::planner::common::demand::Demand;
use crate::planner::common::draft::{Draft, until};
use crate::planner::common::model::{Estimator, Scoring};
use crate::planner::common::rebalancer::Rebalancer;
use crate::planner::common::unsettled::UnreportedMoves;
use crate::planner::input::score;
use crate::planner::strategies::two_modes::two_modes;
use crate::planner::{BrokerLoad, Measure, Mode, Score, StopReason, Trigger, Weights};

/// How far below the limit shedding aims to bring a broker; 0.05 is 5 points.
const MARGIN: f64 = 0.05;

/// Equal weights for all resources, as in releases of Apache Pulsar that have no weights for this
/// strategy.
const UNWEIGHTED: Weights = Weights {
    cpu: 1.0,
    direct_memory: 1.0,
    bandwidth_in: 1.0,
    bandwidth_out: 1.0,
};

/// Sheds from every broker whose most used resource reaches a limit. The broker sheds its excess
/// plus 5 points, converted into a share of its throughput. The biggest bundles go first.
///
/// [`Mode::Reference`] decides like Apache Pulsar and leaves the destination to placement. It takes
/// at least one bundle, and does not check whether other brokers have room: if all brokers are
/// overloaded, all shed. With all weights at 1 it decides like Apache Pulsar 3, which has no
/// weights here and computes usage in single precision. Through rounding, a usage of 90 out of 100
/// then misses a limit of 90 %, while 85 out of 100 reaches a limit of 85 %. [`Mode::Safe`], the
/// default, differs:
///
/// - Percentages are exact, and brokers without a valid report are excluded.
/// - The excess counts as a share of the broker's bytes, or of its messages if it has no bytes. A
///   broker sheds at most what brings it down to the average, and stops once it is 5 points below
///   the limit.
/// - Each bundle gets its destination before it leaves: the least loaded broker that is allowed to
///   own it and stays below the limit with it. It moves only if the sum of the squares of both
///   scores falls, whether CPU and memory follow messages or bytes.
/// - A broker whose report does not show a move yet is excluded, for at most three rounds.
#[derive(Clone, Debug, Default)]
pub struct OverloadShedder {
    config: Config,
    estimator: Estimator,
    unreported: UnreportedMoves,
}

two_modes!(OverloadShedder as Overload, config => {
    Scoring::by_resources(config.weights).with_limit(config.limit_points)
});

impl OverloadShedder {
    fn decide_safely(&self, rebalancer: &mut Rebalancer<'_>) {
        let participants = rebalancer.hottest_first();
        let average = score::average(participants.iter().map(|participant| participant.points));
        let limit = self.config.limit_points;
        for participant in &participants {
            let points = participant.points;
            if points < limit {
                let stopped = StopReason::WithinLimit { points, limit };
                rebalancer.draft.stop(participant.broker.id, stopped);
                continue;
            }
            let enough = points - limit + MARGIN * 100.0;
            let demand = Demand {
                limit_points: limit,
                ..participant.demand(points - average, enough)
            };
            rebalancer.relieve(participant, Trigger::AboveLimit { points, limit }, demand);
        }
    }

    fn decide_like_reference(&self, draft: &mut Draft<'_>) {
        let limit = self.config.limit_points / 100.0;
        for broker in draft.brokers() {
            let usage = usage(broker.1, self.config.weights);
            let points = usage * 100.0;
            let limit_points = self.config.limit_points;
            if usage < limit {
                let stopped = StopReason::WithinLimit {
                    points,
                    limit: limit_points,
                };
                draft.stop(broker.0, stopped);
                continue;
            }
            let trigger = Trigger::AboveLimit {
                points,
                limit: limit_points,
            };
            draft.trigger(broker.0, trigger);
            let wanted = broker.1.traffic.bytes() * (usage - limit + MARGIN);
            draft.shed(broker, (Measure::Bytes, wanted), until(wanted));
        }
    }
}

/// Returns a broker's usage as a ratio, rounded as in Apache Pulsar. If all weights are 1, the
/// division is in single precision too.
#[expect(
    clippy::cast_possible_truncation,
    reason = "without weights the points come from single precision, so nothing is lost"
)]
fn usage(load: &BrokerLoad, weights: Weights) -> f64 {
    let score = score::score(load, weights, Mode::Reference);
    let ratio = |score: Score| {
        if weights == UNWEIGHTED {
            f64::from(score.points as f32 / 100.0)
        } else {
            score.points / 100.0
        }
    };
    score.map_or(0.0, ratio)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::Resource;

    #[test]
    fn unweighted_usage_is_computed_in_single_precision() {
        for (percent, unweighted, weighted) in [
            (90.0, 0.899_999_976_158_142_1, 0.9),
            (85.0, 0.850_000_023_841_857_9, 0.85),
        ] {
            let load = BrokerLoad {
                cpu: Some(Resource::new(percent, 100.0)),
                ..BrokerLoad::default()
            };
            assert_eq!(usage(&load, UNWEIGHTED), unweighted);
            assert_eq!(usage(&load, Weights::default()), weighted);
        }
    }
}
