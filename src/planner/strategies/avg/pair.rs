//! A hot and a cold broker, and what a round decides about them.

use super::config::Config;
use super::select::Chosen;
use crate::ids::BrokerId;
use crate::planner::engine::draft::Draft;
use crate::planner::{BrokerLoad, PairVerdict, Plan, StopReason};
use std::collections::BTreeSet;

/// A broker that takes part in the round, with its score.
#[derive(Clone, Copy, Debug)]
pub(super) struct RankedBroker<'a> {
    pub(super) id: &'a BrokerId,
    pub(super) load: &'a BrokerLoad,
    points: f64,
}

/// Returns the brokers that take part, coldest first.
pub(super) fn rank<'a>(
    draft: &mut Draft<'a>,
    unsettled: &BTreeSet<BrokerId>,
) -> Vec<RankedBroker<'a>> {
    let mut ranking: Vec<_> = draft
        .scored_brokers(unsettled)
        .into_iter()
        .map(|(id, load, points)| RankedBroker { id, load, points })
        .collect();
    // The brokers come by name and the sort is stable, so names break ties.
    ranking.sort_by(|a, b| a.points.total_cmp(&b.points));
    ranking
}

/// Two brokers to compare.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pair<'a> {
    pub(super) hot: RankedBroker<'a>,
    pub(super) cold: RankedBroker<'a>,
}

impl Pair<'_> {
    /// Returns the lead of the hot broker, in points.
    pub(super) fn difference(&self) -> f64 {
        self.hot.points - self.cold.points
    }
}

/// Checks that a pair is *due*: its scores have differed enough for long enough.
pub(super) fn check_due(verdict: &PairVerdict, config: &Config) -> Result<(), StopReason> {
    if verdict.difference < config.low_threshold_points {
        return Err(StopReason::BelowThreshold {
            difference: verdict.difference,
            threshold: config.low_threshold_points,
        });
    }
    if !verdict.low.suffice() && !verdict.high.suffice() {
        return Err(StopReason::TooFewHits {
            low: verdict.low,
            high: verdict.high,
        });
    }
    Ok(())
}

/// What a round has decided about a pair.
pub(super) struct Decision<'a> {
    pub(super) verdict: PairVerdict,
    /// The choice of bundles, or the reason why none were examined.
    pub(super) outcome: Result<Chosen<'a>, StopReason>,
}

impl Decision<'_> {
    pub(super) fn has_moves(&self) -> bool {
        self.outcome.as_ref().is_ok_and(|chosen| chosen.count > 0)
    }

    /// Whether the scores differ enough, but not for long enough.
    pub(super) const fn lacks_hits(&self) -> bool {
        matches!(self.outcome, Err(StopReason::TooFewHits { .. }))
    }

    /// Whether a constraint keeps a useful bundle away from the cold broker.
    pub(super) fn has_barred_bundles(&self) -> bool {
        self.outcome
            .as_ref()
            .is_ok_and(|chosen| !chosen.barred.is_empty())
    }

    /// Adds the reasons to a plan, which already has the moves.
    pub(super) fn explain_in(self, plan: &mut Plan) {
        let mut verdict = self.verdict;
        if let Some(cold) = plan.brokers.get_mut(&verdict.cold) {
            let hot = verdict.hot.clone();
            cold.stopped = Some(StopReason::Colder { hot });
        }
        if let Some(hot) = plan.brokers.get_mut(&verdict.hot) {
            match self.outcome {
                Ok(chosen) => {
                    verdict.amount = Some(chosen.amount);
                    hot.stopped =
                        (chosen.count == 0).then(|| chosen.kept_bundles.stopped(chosen.amount));
                    hot.kept = chosen.kept_bundles.explained();
                }
                Err(reason) => hot.stopped = Some(reason),
            }
        }
        plan.pairs.push(verdict);
    }
}
