//! Moves that distribute a *surge*: a group of bundles whose load repeatedly spikes at the same
//! time.

use super::round::{CHECKS_MAX, Round};
use crate::planner::Trigger;
use crate::planner::common::model::Step;

/// How many of the hottest and of the coldest brokers in a surge are tried for a move.
const ENDS_TRIED: usize = 8;

/// Bundles that spike together are distributed if their spike makes two brokers differ by more than
/// this share of `trigger_points`.
const EARLY_RATIO: f64 = 0.8;

impl<'a> Round<'a> {
    /// Spreads bundles that spike together over more brokers, as long as the sustained load stays
    /// even.
    pub(super) fn distribute_surge(&mut self) {
        self.checks_left = CHECKS_MAX;
        let mut apart = self.config.trigger_points * EARLY_RATIO;
        while let Some((step, points)) = self.find_surge_move(apart) {
            self.make(step, Trigger::BurstsTogether { points });
            apart = self.config.trigger_points / 2.0;
        }
    }

    /// Finds a move between two brokers that differ by more than `apart` points during the
    /// recurring spike. Returns the move, and its source's score during the spike.
    fn find_surge_move(&mut self, apart: f64) -> Option<(Step<'a>, f64)> {
        let peaks = self.peaks.as_ref().filter(|_| !self.is_exhausted())?;
        let nodes = self.model.coldest_first();
        let mut nodes: Vec<_> = nodes
            .map(|node| (peaks.points(&self.model, node, 0.0), node))
            .collect();
        self.checks_left = self.checks_left.saturating_sub(nodes.len() as u64);
        nodes.sort_by(|a, b| a.0.total_cmp(&b.0));
        for &(hot, from) in nodes.iter().rev().take(ENDS_TRIED) {
            for &(_, to) in nodes
                .iter()
                .take(ENDS_TRIED)
                .filter(|node| hot - node.0 > apart)
            {
                let items = self.model.movable(from);
                let mut steps = items.iter().rev().map(|&item| Step { item, from, to });
                if let Some(step) = steps.find(|step| self.improves_surge(step)) {
                    return Some((step, hot));
                }
            }
        }
        None
    }

    /// Whether a move is allowed, repays its cost in a surge, and does no harm between surges.
    fn improves_surge(&mut self, step: &Step<'a>) -> bool {
        self.checks_left = self.checks_left.saturating_sub(1);
        let Some(peaks) = &self.peaks else {
            return false;
        };
        let rise = peaks.rise(&step.item);
        if rise <= 0.0 {
            return false;
        }
        let gain = peaks.gain(&self.model, step) + self.bonus(step).min(0.0);
        let (source, destination) = self.model.after(step);
        destination - source < self.config.tolerance_points
            && self.prices.check(self.price(step), gain).is_ok()
            && self
                .model
                .is_worth_in_burst(step, gain, peaks.dimension, rise)
            && self.permit(step).is_ok()
    }
}
