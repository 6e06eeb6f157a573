//! Measures what a plan achieves, in the same way for every strategy.

use crate::planner::common::projection::{Imbalance, Projection};
use crate::planner::input::score;
use crate::planner::{ClusterLoad, Measure, Plan, Weights};
use std::collections::BTreeMap;

/// The expected effect of a plan, by the reported load.
///
/// A score is that of the fullest resource, with the default [`Weights`]. A bundle's share of CPU
/// and memory is unknown. One forecast assumes that it is proportional to messages, and another
/// that it is proportional to bytes; the worse result counts.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Effect {
    /// The highest score before all moves, in points.
    pub hottest_before: f64,
    /// The expected highest score after all moves, in points; `None` if the plan leaves
    /// destinations open.
    pub hottest_after: Option<f64>,
    /// The sum of the squares of all scores, before all moves.
    pub imbalance_before: f64,
    /// The expected sum of the squares of all scores, after all moves; `None` if the plan leaves
    /// destinations open.
    pub imbalance_after: Option<f64>,
    /// The share of the cluster's messages that moves; 1.0 is all of them.
    pub messages_share: f64,
    /// The share of the cluster's bytes that moves; 1.0 is all of them.
    pub bytes_share: f64,
}

impl Plan {
    /// Computes the effect of this plan on the reported load. Skips brokers without a valid report
    /// or with invalid traffic numbers.
    #[must_use]
    pub fn effect(&self, load: &ClusterLoad) -> Effect {
        let load = load.with_totals();
        let known = load.brokers.iter().filter(|(_, report)| {
            let score = score::score(report, Weights::default(), crate::planner::Mode::Safe);
            score.is_some() && report.traffic.is_sound()
        });
        let reported: BTreeMap<_, _> = known
            .map(|(broker, report)| (broker, Projection::new(report, Weights::default())))
            .collect();
        let mut projections = reported.clone();
        for planned in &self.moves {
            let Some(source) = reported.get(&planned.from) else {
                continue;
            };
            let load_share = source.load_share_of(&planned.load);
            if let Some(projection) = projections.get_mut(&planned.from) {
                *projection = projection.without(&load_share);
            }
            if let Some(projection) = projections.get_mut(&planned.to) {
                *projection = projection.with(&load_share);
            }
        }
        let moved = self.moves.iter().map(|planned| planned.load);
        let moved = moved.chain(self.unloads.iter().map(|unload| unload.load));
        let share = |measure: Measure| {
            let all = reported
                .keys()
                .filter_map(|broker| load.brokers.get(*broker));
            let all: f64 = all.map(|report| measure.of(&report.traffic)).sum();
            let moved = moved.clone().fold(0.0, |sum, load| sum + measure.of(&load));
            if all > 0.0 { moved / all } else { 0.0 }
        };
        let (hottest_before, imbalance_before) = figures(reported.values());
        let after = self
            .unloads
            .is_empty()
            .then(|| figures(projections.values()));
        Effect {
            hottest_before,
            hottest_after: after.map(|(hottest, _)| hottest),
            imbalance_before,
            imbalance_after: after.map(|(_, imbalance)| imbalance),
            messages_share: share(Measure::Messages),
            bytes_share: share(Measure::Bytes),
        }
    }
}

/// Returns the highest score, and the sum of the squares of all scores.
fn figures<'m>(projections: impl Iterator<Item = &'m Projection>) -> (f64, f64) {
    let mut hottest = 0.0_f64;
    let mut imbalance = Imbalance::default();
    for projection in projections {
        let scores = projection.scores();
        hottest = hottest.max(scores.worst());
        imbalance = imbalance.plus(scores.squared());
    }
    (hottest, imbalance.worst())
}
