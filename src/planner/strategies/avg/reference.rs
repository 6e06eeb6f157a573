//! One round of reference mode, which decides exactly like Apache Pulsar, including its flaws.

use super::config::Config;
use super::hits::HitCounter;
use super::pair::{Decision, Pair, RankedBroker, check_due, rank};
use crate::planner::common::draft::Draft;
use crate::planner::{BrokerLoad, ClusterLoad, Constraints, Mode, Plan, Score, StopReason, score};
use std::collections::BTreeSet;

pub(super) fn plan(
    load: &ClusterLoad,
    constraints: &Constraints,
    config: &Config,
    hits: &mut HitCounter,
) -> Plan {
    let mut draft = Draft::new(load, constraints, |report| rounded_score(report, config));
    draft.explained = config.explain_bundles;
    let ranking = rank(&mut draft, &BTreeSet::new(), config.weights);
    let pairs = pair_by_rank(&ranking);
    hits.count_like_reference(&pairs, config);

    for pair in &pairs {
        let verdict = hits.verdict(pair, config);
        let outcome = check_due(&verdict, config.low_threshold_points).and_then(|()| {
            // Pulsar restarts the counts before it knows whether any bundle can move.
            hits.forget(pair.hot.state.id);
            hits.forget(pair.cold.state.id);
            let wanted = pair.share_of_traffic(config)?;
            Ok(pair.choose(wanted, Mode::Reference, &mut draft))
        });
        Decision { verdict, outcome }.explain_in(&mut draft.plan);
        if pair.hot.state.id == pair.cold.state.id {
            draft.stop(pair.hot.state.id, StopReason::Middle);
        }
    }
    draft.finish()
}

/// Scores a broker as Pulsar does, which converts the score into a ratio and back. The rounding
/// error can decide whether a threshold is reached.
fn rounded_score(report: &BrokerLoad, config: &Config) -> Option<Score> {
    let mut score = score(report, config.weights, Mode::Reference)?;
    score.points = score.points / 100.0 * 100.0;
    Some(score)
}

/// Pairs the hottest broker with the coldest, the second with the second, and so on. The broker in
/// the middle of an odd number is its own partner.
fn pair_by_rank<'a>(ranking: &[RankedBroker<'a>]) -> Vec<Pair<'a>> {
    let hottest_first = ranking.iter().rev();
    hottest_first
        .zip(ranking)
        .take(ranking.len().div_ceil(2))
        .map(|(&hot, &cold)| Pair { hot, cold })
        .collect()
}
