//! A hot and a cold broker, and what a round decides about them.

use super::config::Config;
use super::select::Chosen;
use crate::ids::BrokerId;
use crate::planner::common::draft::Draft;
use crate::planner::common::guard::BrokerState;
use crate::planner::common::kept_bundles::KeptBundles;
use crate::planner::common::thresholds;
use crate::planner::{Measure, Mode, PairVerdict, Plan, StopReason, Weights, score};
use std::collections::BTreeSet;

/// The coldest broker counts as underused if its traffic, adjusted for its capacity, is at most
/// this fraction of the mean. Comparing it with the hottest broker instead would make it seem
/// underused during every spike.
const SHARE_OF_MEAN_MAX: f64 = 0.5;

/// A broker that takes part in the round, with its score.
#[derive(Clone, Copy, Debug)]
pub(super) struct RankedBroker<'a> {
    /// The broker's score at the start of the round, which decides whether its pair moves bundles.
    pub(super) points: f64,
    /// The broker's load after the moves planned so far, which decides how much more load is moved.
    pub(super) state: BrokerState<'a>,
    /// The factor, at most 1, by which both thresholds are multiplied when this is the hot broker
    /// of a pair.
    pub(super) threshold_scale: f64,
    /// The number of brokers that this one has shed to or received from in this round.
    pub(super) partners: usize,
}

/// Returns the brokers that may shed or receive in this round, lowest score first.
pub(super) fn rank<'a>(
    draft: &mut Draft<'a>,
    unsettled: &BTreeSet<BrokerId>,
    weights: Weights,
) -> Vec<RankedBroker<'a>> {
    let mut scored = draft.scored_brokers(unsettled);
    // The brokers come by name and the sort is stable, so names break ties.
    scored.sort_by(|(.., a), (.., b)| a.total_cmp(b));
    let ranked = scored.into_iter().map(|(id, load, points)| RankedBroker {
        points,
        state: BrokerState::new(id, load, weights),
        threshold_scale: 1.0,
        partners: 0,
    });
    ranked.collect()
}

/// Lowers the brokers' thresholds if the cluster is so lightly or heavily loaded that scores cannot
/// differ by the configured points.
pub(super) fn scale_thresholds(ranking: &mut [RankedBroker<'_>], weights: Weights) {
    let Some((hottest, others @ &[coldest, ..])) = ranking.split_last() else {
        return;
    };
    let level = even_level(hottest, others, weights);
    let capacity_of = capacity_for(hottest, weights);
    let capacity_share = capacity_of(&coldest) / ranking.iter().map(&capacity_of).sum::<f64>();
    let share = |measure: Measure| {
        let traffic_of = |broker: &RankedBroker<'_>| measure.of(&broker.state.load.traffic);
        let sound = ranking
            .iter()
            .filter(|broker| broker.state.load.traffic.is_sound());
        traffic_of(&coldest) / (capacity_share * sound.map(traffic_of).sum::<f64>())
    };
    // Both measures must be low, because a broker with small messages does not lack work. A measure
    // without traffic gives NaN, which `max` ignores.
    let lacks_work = share(Measure::Messages).max(share(Measure::Bytes)) <= SHARE_OF_MEAN_MAX;
    for broker in ranking {
        broker.threshold_scale = thresholds::scale(broker.points, level, lacks_work);
    }
}

/// Returns a function that gives a broker's capacity in the resource that `hot` uses most, or 0 if
/// that capacity is unknown.
pub(super) fn capacity_for(
    hot: &RankedBroker<'_>,
    weights: Weights,
) -> impl Fn(&RankedBroker<'_>) -> f64 + use<> {
    let fullest = score(hot.state.load, weights, Mode::Safe).and_then(|score| score.resource);
    move |broker| {
        let resource = fullest.and_then(|kind| broker.state.load.resource(kind));
        let valid = resource.filter(|resource| resource.ratio().is_some());
        valid.map_or(0.0, |resource| resource.limit)
    }
}

/// Returns the score that `hot` and `others` would have if they shared their load evenly.
pub(super) fn even_level<'r, 'a>(
    hot: &'r RankedBroker<'a>,
    others: impl IntoIterator<Item = &'r RankedBroker<'a>>,
    weights: Weights,
) -> f64 {
    let capacity_of = capacity_for(hot, weights);
    let mut all_load = 0.0;
    let mut all_capacity = 0.0;
    for broker in others.into_iter().chain([hot]) {
        let capacity = capacity_of(broker);
        all_load += broker.state.score() * capacity;
        all_capacity += capacity;
    }
    all_load / all_capacity
}

/// A more loaded broker (`hot`) and a less loaded one (`cold`), between which bundles may move.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pair<'a> {
    pub(super) hot: RankedBroker<'a>,
    pub(super) cold: RankedBroker<'a>,
}

impl Pair<'_> {
    /// Returns the hot broker's score minus the cold one's at the start of the round, in points.
    pub(super) fn difference(&self) -> f64 {
        self.hot.points - self.cold.points
    }

    pub(super) fn low_threshold(&self, config: &Config) -> f64 {
        config.low_threshold_points * self.hot.threshold_scale
    }

    pub(super) fn high_threshold(&self, config: &Config) -> f64 {
        config.high_threshold_points * self.hot.threshold_scale
    }
}

/// Checks that a pair is *due*: its scores have differed enough for long enough.
pub(super) fn check_due(verdict: &PairVerdict, threshold: f64) -> Result<(), StopReason> {
    if verdict.difference < threshold {
        return Err(StopReason::BelowThreshold {
            difference: verdict.difference,
            threshold,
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

/// The result of comparing a hot and a cold broker in one round: the verdict on the pair, and the
/// bundles chosen to move.
pub(super) struct Decision<'a> {
    pub(super) verdict: PairVerdict,
    /// The choice of bundles, or the reason why none were examined.
    pub(super) outcome: Result<Chosen<'a>, StopReason>,
}

impl Decision<'_> {
    pub(super) fn has_moves(&self) -> bool {
        self.outcome.as_ref().is_ok_and(|chosen| chosen.count > 0)
    }

    /// Whether the pair's scores differ enough, but have not done so for enough rounds.
    pub(super) const fn lacks_hits(&self) -> bool {
        matches!(self.outcome, Err(StopReason::TooFewHits { .. }))
    }

    /// Whether a constraint keeps a useful bundle away from the cold broker.
    pub(super) fn has_barred_bundles(&self) -> bool {
        self.outcome
            .as_ref()
            .is_ok_and(|chosen| !chosen.barred.is_empty())
    }

    /// Drops the reasons for the bundles that stay, once a later pair has examined them again.
    pub(super) fn forget_kept_bundles(&mut self) {
        if let Ok(chosen) = &mut self.outcome {
            chosen.barred = Vec::new();
            chosen.kept_bundles = KeptBundles::default();
        }
    }

    /// Records in `plan` why the pair does or does not move bundles. The plan already has the
    /// moves.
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
