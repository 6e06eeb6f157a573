//! Chooses which bundles of the hotter broker go to the colder one.

use super::config::Config;
use crate::planner::engine::candidates::{Candidate, Candidates};
use crate::planner::engine::draft::Draft;
use crate::planner::engine::guard::{AfterMove, BrokerState, MovableBundle, by};
use crate::planner::engine::kept_bundles::KeptBundles;
use crate::planner::{Amount, KeepReason, Measure, Mode, Wanted};

/// Returns how much should move by each measure: a share of the difference in traffic.
///
/// Traffic says little about the scores if machines differ in size or run other programs. Where it
/// explains less than a quarter of their difference, safe mode goes by the scores.
pub(super) fn wanted(
    hot: &BrokerState<'_>,
    cold: &BrokerState<'_>,
    config: &Config,
) -> (Wanted, Wanted) {
    let wanted = |measure: Measure, minimum| {
        let traffic = measure.of(&hot.load.traffic);
        let mut difference = traffic - measure.of(&cold.load.traffic);
        if config.mode == Mode::Safe {
            let by_scores = 2.0 * traffic * evening_share(hot, cold);
            if difference < by_scores / 4.0 {
                difference = by_scores;
            }
        }
        Wanted {
            measure,
            amount: difference * config.unload_ratio_max,
            minimum,
        }
    };
    (
        wanted(Measure::Messages, config.message_rate_min),
        wanted(Measure::Bytes, config.throughput_min),
    )
}

/// Returns the share of the hotter broker's load whose move would make both scores equal.
fn evening_share(hot: &BrokerState<'_>, cold: &BrokerState<'_>) -> f64 {
    let everything = hot.projection.load_share_of(&hot.load.traffic);
    let rise = cold.projection.with(&everything).scores().worst() - cold.score();
    (hot.score() - cold.score()) / (hot.score() + rise)
}

/// The input of the choice.
#[derive(Debug)]
pub(super) struct Selection<'r, 'a> {
    pub(super) mode: Mode,
    pub(super) draft: &'r mut Draft<'a>,
    pub(super) hot: BrokerState<'a>,
    pub(super) cold: BrokerState<'a>,
    pub(super) wanted: Wanted,
}

/// The decisions about the bundles of a pair's hotter broker.
#[derive(Debug)]
pub(super) struct Chosen<'a> {
    /// The number of bundles that move.
    pub(super) count: usize,
    /// The traffic wanted, and the traffic that moves.
    pub(super) amount: Amount,
    /// Bundles that the colder broker would gain by but may not have.
    pub(super) barred: Vec<Refused<'a>>,
    pub(super) kept_bundles: KeptBundles,
    /// Both brokers after the moves.
    pub(super) halves: [BrokerState<'a>; 2],
}

/// A bundle that fits, and the rule that bars it from the colder broker.
#[derive(Debug)]
pub(super) struct Refused<'a> {
    pub(super) movable: MovableBundle<'a>,
    /// In the measure of the choice.
    pub(super) traffic: f64,
    pub(super) rule: KeepReason,
}

impl<'a> Selection<'_, 'a> {
    /// Takes each bundle that still fits, the biggest first.
    pub(super) fn choose(mut self) -> Chosen<'a> {
        let measure = self.wanted.measure;
        let bundles = self.hot.load.bundles.len();
        let mut kept_bundles = KeptBundles::new(self.draft.explained, bundles);
        let mut candidates = Candidates::new(self.hot.load, measure, &mut kept_bundles);
        let mut barred = Vec::new();
        let (mut count, mut reached) = (0, 0.0);
        let mut remaining = self.wanted.amount;
        // A bundle takes along its share of the reported load, not of the projected one.
        let reported = self.hot.projection;
        while let Some(candidate) = candidates.next(remaining) {
            let (bundle, load, traffic) = (candidate.bundle, candidate.load, candidate.traffic);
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
                    barred.push(Refused {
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
            halves: [self.hot, self.cold],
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
                guard.permit(movable, &self.hot, &self.cold)?;
                let (hot, cold) = (&self.hot.projection, &self.cold.projection);
                Ok(AfterMove::new(hot, cold, &movable.load_share))
            }
        }
    }

    fn select_move(&mut self, movable: &MovableBundle<'a>, after: &AfterMove) {
        let (hot, cold) = (self.hot.id, self.cold.id);
        // Copying a name waits for all earlier writes. The guard writes to distant memory, so it
        // comes last.
        let planned = after.build_move(movable, (hot, cold), by(self.wanted.measure));
        self.draft.plan.moves.push(planned);
        self.draft.guard.record_move(movable, hot, cold);
        self.hot.projection = after.source;
        self.cold.projection = after.destination;
    }
}
