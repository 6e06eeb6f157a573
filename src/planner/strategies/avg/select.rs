//! Chooses which bundles of the hotter broker go to the colder one.

use super::pair::Pair;
use crate::planner::common::candidates::{Candidate, Candidates};
use crate::planner::common::draft::Draft;
use crate::planner::common::guard::{AfterMove, MovableBundle, by};
use crate::planner::common::kept_bundles::KeptBundles;
use crate::planner::{Amount, KeepReason, Mode, Wanted};

impl<'a> Pair<'a> {
    /// Chooses bundles of the hot broker with up to the `wanted` traffic in total, and adds their
    /// moves to `draft`.
    pub(super) fn choose(self, wanted: Wanted, mode: Mode, draft: &mut Draft<'a>) -> Chosen<'a> {
        let selection = Selection {
            mode,
            draft,
            pair: self,
            wanted,
        };
        selection.choose()
    }

    /// Returns the traffic of the smallest bundle between the wanted amount and `limit` that passes
    /// the safety checks. If none passes, uses the smallest in that range anyway, so that the plan
    /// records why it stays.
    pub(super) fn next_larger(
        &self,
        wanted: Wanted,
        limit: f64,
        draft: &mut Draft<'a>,
    ) -> Option<f64> {
        let hot = &self.hot.state;
        let guard = &mut draft.guard;
        let larger = guard.movable_between(hot.load, wanted.measure, wanted.amount, limit);
        let mut larger = Vec::from_iter(larger);
        larger.sort_by(|(a, ..), (b, ..)| a.total_cmp(b));
        let can_move = larger.iter().find(|&&(_, bundle, load)| {
            let movable = MovableBundle {
                bundle,
                load,
                load_share: hot.projection.load_share_of(&load.short_term),
            };
            guard.check(&movable, hot, &self.cold.state).is_ok()
        });
        can_move.or(larger.first()).map(|&(traffic, ..)| traffic)
    }
}

/// The decisions about the bundles of a pair's hotter broker.
#[derive(Debug)]
pub(super) struct Chosen<'a> {
    /// The number of bundles that move.
    pub(super) count: usize,
    /// The traffic wanted, and the traffic that moves.
    pub(super) amount: Amount,
    /// The bundles whose move would improve the balance, but that the constraints keep from the
    /// colder broker.
    pub(super) barred: Vec<BarredBundle<'a>>,
    pub(super) kept_bundles: KeptBundles,
    /// The state of the pair's two brokers after the moves.
    pub(super) after: Pair<'a>,
}

/// A bundle that fits, and the rule that bars it from the colder broker.
#[derive(Debug)]
pub(super) struct BarredBundle<'a> {
    pub(super) movable: MovableBundle<'a>,
    /// The bundle's messages or bytes per second, whichever the pair balances by.
    pub(super) traffic: f64,
    pub(super) rule: KeepReason,
}

/// The state of choosing which bundles move from a pair's hot broker to its cold one.
struct Selection<'r, 'a> {
    mode: Mode,
    draft: &'r mut Draft<'a>,
    pair: Pair<'a>,
    wanted: Wanted,
}

impl<'a> Selection<'_, 'a> {
    /// Takes each bundle that still fits, the biggest first, so that few bundles move.
    fn choose(mut self) -> Chosen<'a> {
        let measure = self.wanted.measure;
        let bundles = self.pair.hot.state.load.bundles.len();
        let mut kept_bundles = KeptBundles::new(self.draft.explained, bundles);
        let mut candidates = Candidates::new(self.pair.hot.state.load, measure, &mut kept_bundles);
        let mut barred = Vec::new();
        let mut count = 0;
        let mut reached = 0.0;
        // Not derived from `reached`: Pulsar subtracts, and the rounding decides what fits.
        let mut remaining = self.wanted.amount;
        // A bundle takes along its share of the reported load, not of the projected one.
        let reported = self.pair.hot.state.projection;
        while let Some(candidate) = candidates.next(remaining) {
            let Candidate {
                bundle,
                load,
                traffic,
                ..
            } = candidate;
            if self.pair.hot.partners > 0 && self.draft.guard.is_moving(bundle) {
                continue;
            }
            if let Some(rule) = self.keep(&candidate, remaining) {
                kept_bundles.add(bundle, rule);
                continue;
            }
            let movable = MovableBundle {
                bundle,
                load,
                load_share: reported.load_share_of(&load.short_term),
            };
            match self.check(&movable) {
                Ok(after) => {
                    remaining -= traffic;
                    reached += traffic;
                    count += 1;
                    self.select_move(&movable, &after);
                }
                Err(rule @ KeepReason::NoLegalDestination { .. }) if self.mode == Mode::Safe => {
                    barred.push(BarredBundle {
                        movable,
                        traffic,
                        rule,
                    });
                }
                Err(rule) => kept_bundles.add(bundle, rule),
            }
        }
        Chosen {
            count,
            amount: Amount {
                measure,
                wanted: self.wanted.amount,
                reached,
            },
            barred,
            kept_bundles,
            after: self.pair,
        }
    }

    /// Returns why a bundle must stay whatever its destination, or `None` if it may move and fits
    /// into the `remaining` traffic.
    fn keep(&self, candidate: &Candidate<'a>, remaining: f64) -> Option<KeepReason> {
        let traffic = candidate.traffic;
        if let Some(rule) = self.draft.guard.legality.keep_reason(candidate.bundle) {
            Some(rule)
        } else if self.mode == Mode::Safe && !candidate.is_sound {
            Some(KeepReason::UnsoundTraffic)
        } else if traffic == 0.0 {
            Some(KeepReason::Idle)
        } else if traffic > remaining {
            Some(KeepReason::TooBig {
                traffic,
                remaining,
                measure: self.wanted.measure,
            })
        } else if traffic > 0.0 && traffic <= remaining {
            None
        } else {
            // Negative or not a number: only reference mode gets this far with such traffic.
            Some(KeepReason::UnsoundTraffic)
        }
    }

    /// Checks whether a bundle that fits may move, and returns the result of the move.
    fn check(&mut self, movable: &MovableBundle<'a>) -> Result<AfterMove, KeepReason> {
        let guard = &mut self.draft.guard;
        match self.mode {
            Mode::Safe => guard.check(movable, &self.pair.hot.state, &self.pair.cold.state),
            Mode::Reference => {
                // Pulsar does not ask whether the move helps.
                guard.permit(movable, &self.pair.hot.state, &self.pair.cold.state)?;
                Ok(AfterMove::new(
                    &self.pair.hot.state.projection,
                    &self.pair.cold.state.projection,
                    &movable.load_share,
                ))
            }
        }
    }

    fn select_move(&mut self, movable: &MovableBundle<'a>, after: &AfterMove) {
        let hot = self.pair.hot.state.id;
        let cold = self.pair.cold.state.id;
        // The order matters for speed. Cloning a name updates an atomic counter, which waits for
        // all earlier writes, and the guard's writes miss the cache. So the guard comes last.
        let planned = after.build_move(movable, (hot, cold), by(self.wanted.measure));
        self.draft.plan.moves.push(planned);
        self.draft.guard.record_move(movable, hot, cold);
        self.pair.hot.state.projection = after.source;
        self.pair.cold.state.projection = after.destination;
    }
}
