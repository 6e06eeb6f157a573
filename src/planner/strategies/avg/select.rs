//! Chooses which bundles of the hotter broker go to the colder one.

use super::config::Config;
use super::pair::Pair;
use crate::planner::engine::candidates::{Candidate, Candidates};
use crate::planner::engine::draft::Draft;
use crate::planner::engine::guard::{AfterMove, BrokerState, MovableBundle, by};
use crate::planner::engine::kept_bundles::KeptBundles;
use crate::planner::{Amount, BrokerLoad, KeepReason, Measure, Mode, StopReason, Wanted, Weights};

/// Traffic says little about the scores if machines differ in size or run other programs. Safe mode
/// goes by the scores where traffic explains less than this share of their difference.
const EXPLAINED_SHARE_MIN: f64 = 0.25;

/// The two brokers of a pair that is due, with their load after the moves so far.
#[derive(Clone, Copy, Debug)]
pub(super) struct Partners<'a> {
    pub(super) hot: BrokerState<'a>,
    pub(super) cold: BrokerState<'a>,
}

impl<'a> Partners<'a> {
    pub(super) fn new(pair: &Pair<'a>, weights: Weights) -> Self {
        Self {
            hot: BrokerState::new(pair.hot.id, pair.hot.load, weights),
            cold: BrokerState::new(pair.cold.id, pair.cold.load, weights),
        }
    }

    /// Returns how much traffic should move: in messages if they reach their minimum, else in bytes.
    pub(super) fn wanted(&self, config: &Config) -> Result<Wanted, StopReason> {
        let wanted = |measure, minimum| Wanted {
            measure,
            amount: self.difference(measure, config.mode) * config.unload_ratio_max,
            minimum,
        };
        let messages = wanted(Measure::Messages, config.message_rate_min);
        let bytes = wanted(Measure::Bytes, config.throughput_min);
        if messages.is_enough() {
            Ok(messages)
        } else if bytes.is_enough() {
            Ok(bytes)
        } else {
            Err(StopReason::BelowMinimum { messages, bytes })
        }
    }

    /// Returns the lead of the hot broker as traffic. Moving half of it evens out the pair.
    fn difference(&self, measure: Measure, mode: Mode) -> f64 {
        let hot_traffic = measure.of(&self.hot.load.traffic);
        let by_traffic = hot_traffic - measure.of(&self.cold.load.traffic);
        if mode == Mode::Reference {
            return by_traffic;
        }
        let by_scores = 2.0 * self.traffic_for_equal_scores(measure);
        if by_traffic < EXPLAINED_SHARE_MIN * by_scores {
            by_scores
        } else {
            by_traffic
        }
    }

    /// Returns the traffic whose move would make both scores equal.
    pub(super) fn traffic_for_equal_scores(&self, measure: Measure) -> f64 {
        let Self { hot, cold } = self;
        // Moving everything would take the hot broker to 0, and raise the cold one by `rise`.
        let everything = hot.projection.load_share_of(&hot.load.traffic);
        let rise = cold.projection.with(&everything).scores().worst() - cold.score();
        let share = (hot.score() - cold.score()) / (hot.score() + rise);
        measure.of(&hot.load.traffic) * share
    }

    /// Adds moves of up to the wanted traffic to a plan.
    pub(super) fn choose(self, wanted: Wanted, mode: Mode, draft: &mut Draft<'a>) -> Chosen<'a> {
        let Self { hot, cold } = self;
        let selection = Selection {
            mode,
            draft,
            hot,
            cold,
            wanted,
        };
        selection.choose()
    }
}

/// Returns the traffic of a broker's biggest bundle.
pub(super) fn biggest_bundle(broker: &BrokerLoad, measure: Measure) -> f64 {
    let bundles = broker.bundles.values().flatten();
    bundles
        .map(|bundle| measure.of(&bundle.short_term))
        .fold(0.0, f64::max)
}

/// The decisions about the bundles of a pair's hotter broker.
#[derive(Debug)]
pub(super) struct Chosen<'a> {
    /// The number of bundles that move.
    pub(super) count: usize,
    /// The traffic wanted, and the traffic that moves.
    pub(super) amount: Amount,
    /// Bundles that the colder broker would gain by but may not have.
    pub(super) barred: Vec<BarredBundle<'a>>,
    pub(super) kept_bundles: KeptBundles,
    /// Both brokers after the moves.
    pub(super) partners: Partners<'a>,
}

/// A bundle that fits, and the rule that bars it from the colder broker.
#[derive(Debug)]
pub(super) struct BarredBundle<'a> {
    pub(super) movable: MovableBundle<'a>,
    /// In the measure of the choice.
    pub(super) traffic: f64,
    pub(super) rule: KeepReason,
}

/// A choice of bundles in progress.
struct Selection<'r, 'a> {
    mode: Mode,
    draft: &'r mut Draft<'a>,
    hot: BrokerState<'a>,
    cold: BrokerState<'a>,
    wanted: Wanted,
}

impl<'a> Selection<'_, 'a> {
    /// Takes each bundle that still fits, the biggest first, so that few bundles move.
    fn choose(mut self) -> Chosen<'a> {
        let measure = self.wanted.measure;
        let bundles = self.hot.load.bundles.len();
        let mut kept_bundles = KeptBundles::new(self.draft.explained, bundles);
        let mut candidates = Candidates::new(self.hot.load, measure, &mut kept_bundles);
        let mut barred = Vec::new();
        let mut count = 0;
        let mut reached = 0.0;
        // Not derived from `reached`: Pulsar subtracts, and the rounding decides what fits.
        let mut remaining = self.wanted.amount;
        // A bundle takes along its share of the reported load, not of the projected one.
        let reported = self.hot.projection;
        while let Some(candidate) = candidates.next(remaining) {
            let Candidate {
                bundle,
                load,
                traffic,
                ..
            } = candidate;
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
            partners: Partners {
                hot: self.hot,
                cold: self.cold,
            },
        }
    }

    /// Returns the rule that keeps a bundle, whatever the colder broker is.
    fn keep(&self, candidate: &Candidate<'a>, remaining: f64) -> Option<KeepReason> {
        let traffic = candidate.traffic;
        if let Some(rule) = self.draft.guard.legality.keep(candidate.bundle) {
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
            // Negative or not a number: only the reference gets this far with such traffic.
            Some(KeepReason::UnsoundTraffic)
        }
    }

    /// Checks whether a bundle that fits may move, and returns the result of the move.
    fn check(&mut self, movable: &MovableBundle<'a>) -> Result<AfterMove, KeepReason> {
        let guard = &mut self.draft.guard;
        match self.mode {
            Mode::Safe => guard.check(movable, &self.hot, &self.cold),
            Mode::Reference => {
                // Pulsar does not ask whether the move helps.
                guard.permit(movable, &self.hot, &self.cold)?;
                Ok(AfterMove::new(
                    &self.hot.projection,
                    &self.cold.projection,
                    &movable.load_share,
                ))
            }
        }
    }

    fn select_move(&mut self, movable: &MovableBundle<'a>, after: &AfterMove) {
        let hot = self.hot.id;
        let cold = self.cold.id;
        // Copying a name waits for all earlier writes. The guard writes to distant memory, so it
        // comes last.
        let planned = after.build_move(movable, (hot, cold), by(self.wanted.measure));
        self.draft.plan.moves.push(planned);
        self.draft.guard.record_move(movable, hot, cold);
        self.hot.projection = after.source;
        self.cold.projection = after.destination;
    }
}
