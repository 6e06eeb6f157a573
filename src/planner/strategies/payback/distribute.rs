//! Moves that distribute the bundles of a surge.

use super::round::{CHECKS_MAX, Round};
use super::targets::EARLY_RATIO;
use crate::planner::Trigger;
use crate::planner::engine::model::Step;

/// How many of the hottest and of the coldest brokers in a surge are tried for a move.
const ENDS_TRIED: usize = 8;

/// Noisy bundles also burst together by chance, so a gain must be this many times the noise.
const GAIN_DEVIATIONS_MIN: f64 = 2.0;

impl<'a> Round<'a> {
    /// Moves bundles that burst together apart, as far as the lasting load stays even.
    pub(super) fn distribute_surge(&mut self) {
        self.checks_left = CHECKS_MAX;
        let mut apart = self.config.trigger_points * EARLY_RATIO;
        while let Some((step, points)) = self.find_surge_move(apart) {
            self.make(step, Trigger::BurstsTogether { points });
            apart = self.config.trigger_points / 2.0;
        }
    }

    /// Whether a move makes the cluster less even in a surge.
    pub(super) fn worsens_surge(&self, step: &Step<'a>) -> bool {
        self.surge_gain(step).is_some_and(|gain| gain < 0.0)
    }

    /// Returns `None` for a bundle that has no part in a surge.
    fn surge_gain(&self, step: &Step<'a>) -> Option<f64> {
        let peaks = self
            .peaks
            .as_ref()
            .filter(|peaks| peaks.rise(&step.item) > 0.0)?;
        Some(peaks.gain(&self.model, step))
    }

    /// Finds a move between brokers that are this many points apart in a surge. Returns it with the
    /// points of its source there.
    fn find_surge_move(&mut self, apart: f64) -> Option<(Step<'a>, f64)> {
        let peaks = self.peaks.as_ref().filter(|_| !self.is_exhausted())?;
        let nodes = self.model.coldest_first();
        let mut nodes: Vec<_> = nodes
            .map(|node| (peaks.points(&self.model, node, 0.0), node))
            .collect();
        self.checks_left = self.checks_left.saturating_sub(nodes.len() as u64);
        nodes.sort_by(|a, b| a.0.total_cmp(&b.0));
        for &(hot, from) in nodes.iter().rev().take(ENDS_TRIED) {
            for &(cold, to) in nodes
                .iter()
                .take(ENDS_TRIED)
                .filter(|node| hot - node.0 > apart)
            {
                let items = self.model.movable(from);
                let mut steps = items.iter().rev().map(|&item| Step { item, from, to });
                if let Some(step) = steps.find(|step| self.improves_surge(step, hot - cold)) {
                    return Some((step, hot));
                }
            }
        }
        None
    }

    /// Whether a move is allowed, repays its cost in a surge, and does no harm between surges.
    fn improves_surge(&mut self, step: &Step<'a>, apart: f64) -> bool {
        self.checks_left = self.checks_left.saturating_sub(1);
        self.surge_gain(step).is_some_and(|gain| {
            let (source, destination) = self.model.after(step);
            let gain = gain + self.bonus(step).min(0.0);
            // A bundle that makes the whole difference would only take it along.
            gain > apart / 3.0
                && destination - source < self.config.tolerance_points
                && self.prices.check(self.price(step), gain).is_ok()
                && gain > GAIN_DEVIATIONS_MIN * self.model.node(step.from).uncertainty().noise
                && self.permit(step).is_ok()
        })
    }
}
