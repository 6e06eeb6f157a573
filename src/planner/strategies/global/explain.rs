//! Puts the result of a search into a plan.

use super::Config;
use super::source::Item;
use super::state::{SearchMove, SearchState};
use crate::ids::BundleId;
use crate::planner::common::guard::AfterMove;
use crate::planner::common::projection::Scores;
use crate::planner::{KeepReason, Move, StopReason};

impl<'a> SearchState<'a> {
    /// Returns the moves that the search has chosen, in order, as entries for the plan.
    pub(super) fn moves(&self) -> impl Iterator<Item = Move> {
        self.made.iter().filter_map(|made| {
            let item = self.item(made.candidate)?;
            let (from, to) = self.endpoints(made.candidate)?;
            let after = AfterMove::new(&made.from, &made.to, &item.movable.load_share);
            Some(after.build_move(&item.movable, (from.id, to.id), Scores::worst))
        })
    }

    /// Returns why the broker at `index` sheds no further bundle.
    pub(super) fn stop_reason(&self, index: usize) -> StopReason {
        let Config {
            moves_max,
            tolerance_points,
            steps_max,
            ..
        } = *self.config;
        let points = self.score(index);
        let level = self.level;
        if points <= level + tolerance_points {
            StopReason::NearLevel { points, level }
        } else if self.is_full() {
            StopReason::BudgetSpent { moves: moves_max }
        } else if self.steps_left == 0 {
            StopReason::OutOfSteps { steps: steps_max }
        } else {
            StopReason::NothingHelps { points, level }
        }
    }

    /// Returns the considered bundles of a broker that stay, with the reasons.
    pub(super) fn kept(
        &mut self,
        index: usize,
        stop_reason: &StopReason,
    ) -> Vec<(BundleId, KeepReason)> {
        let Some(source) = self.sources.get_mut(&index) else {
            return Vec::new();
        };
        let mut kept = std::mem::take(&mut source.kept);
        kept.reserve(source.items.len());
        for item in 0..source.items.len() {
            let candidate = SearchMove {
                from: index,
                item,
                to: index,
            };
            let Some(item) = self.item(candidate).copied().filter(|item| !item.is_moved) else {
                continue;
            };
            let rule = match stop_reason {
                StopReason::NearLevel { .. } => KeepReason::NotNeeded,
                StopReason::BudgetSpent { .. } | StopReason::OutOfSteps { .. } => {
                    KeepReason::NotReached
                }
                _ => self.rule(candidate, &item),
            };
            kept.push((item.movable.bundle.clone(), rule));
        }
        kept
    }

    /// Returns why a bundle stays: the first reason other than `WouldNotGain` for which a
    /// destination is rejected, or else `WouldNotGain`.
    fn rule(&mut self, candidate: SearchMove, item: &Item<'a>) -> KeepReason {
        for to in self.destinations(candidate.from) {
            let endpoints = self.endpoints(SearchMove { to, ..candidate });
            let checked = endpoints.map(|(from, to)| self.guard.check(&item.movable, &from, &to));
            match checked {
                Some(Err(KeepReason::WouldNotGain)) | None | Some(Ok(_)) => {}
                Some(Err(rule)) => return rule,
            }
        }
        KeepReason::WouldNotGain
    }
}
