//! One round of safe mode. [`Round::plan`] lists its steps.
//!
//! The *even level* is the score that the brokers would have if they shared their load evenly. A
//! pair normally moves load until its two scores are equal. If they would then be more than half of
//! the low threshold from the even level, it aims at that level instead. It stops when the cold
//! broker reaches the level, or the hot one is a third of the threshold below it. The broker that
//! is still far from the level then takes another partner.

use super::config::EVEN_RATIO;
use super::pair::{
    Decision, Pair, RankedBroker, capacity_for, check_due, even_level, rank, scale_thresholds,
};
use super::select::Chosen;
use super::{AvgShedder, Config};
use crate::planner::common::draft::Draft;
use crate::planner::common::guard::{BrokerState, OVERSHOOT_MAX};
use crate::planner::common::model::LastingLoad;
use crate::planner::common::rebalancer::Rebalancer;
use crate::planner::{
    Constraints, Measure, Mode, Newcomers, Plan, StopReason, Wanted, Weights, score,
};
use std::collections::{BTreeMap, VecDeque};

/// How many unpaired brokers at the other end of the ranking a broker tries as its partner. Without
/// a limit, a cluster in which nothing can move would try every possible pair in every round.
const PARTNERS_TRIED: usize = 4;

/// The maximum number of brokers that one broker sheds to in a round. All its bundles are examined
/// again for each of them.
const PARTNERS_MAX: usize = 32;

/// How close a broker must be to the target score to need no further partner, as a share of the low
/// threshold.
const TOLERANCE: f64 = 1.0 / 3.0;

/// Which reported numbers a round uses to measure load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::planner) enum Basis {
    /// Brokers are scored by their resource usage, and bundles are measured by their traffic.
    Resources,
    /// One metric measures both brokers and bundles. `has_limit` says whether any broker reports a
    /// capacity for it.
    Metric { has_limit: bool },
}

impl Basis {
    pub(super) fn weights(self, config: &Config) -> Weights {
        match self {
            Self::Resources => config.weights,
            // The metric takes the place of CPU usage, and must count even if CPU has no weight.
            Self::Metric { .. } => Weights::default(),
        }
    }
}

/// One round of safe mode: the plan under construction, and the shedder whose hit counts it
/// updates.
pub(super) struct Round<'a> {
    shedder: &'a mut AvgShedder,
    basis: Basis,
    weights: Weights,
    uses_level: bool,
    draft: Draft<'a>,
    /// The brokers that may shed or receive in this round, lowest score first.
    ranking: Vec<RankedBroker<'a>>,
    /// The brokers that can still get a partner, in the order of `ranking`.
    free: VecDeque<RankedBroker<'a>>,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        shedder: &'a mut AvgShedder,
        lasting: &'a LastingLoad<'a>,
        constraints: &'a Constraints,
        basis: Basis,
    ) -> Self {
        let load = lasting.load();
        let weights = basis.weights(&shedder.config);
        let mut draft = Draft::new(load, constraints, |report| {
            score(report, weights, Mode::Safe)
        });
        draft.explained = shedder.config.explain_bundles;
        draft.guard.lasting = Some(lasting);

        // A broker whose report predates its last move would shed or receive the same load again.
        let unsettled = shedder.unreported.unsettled(load);
        let mut ranking = rank(&mut draft, &unsettled, weights);
        if lasting.uses_level && shedder.config.scales_thresholds() {
            scale_thresholds(&mut ranking, weights);
        }
        Self {
            shedder,
            basis,
            weights,
            uses_level: lasting.uses_level,
            draft,
            free: ranking.iter().copied().collect(),
            ranking,
        }
    }

    /// Lets bundles in their cool-down move to the brokers that have joined since.
    pub(super) const fn admit_newcomers(&mut self, newcomers: &'a Newcomers) {
        self.draft.guard.legality.newcomers = Some(newcomers);
    }

    pub(super) fn plan(mut self) -> Plan {
        self.shedder
            .hits
            .count_safely(&self.ranking, &self.shedder.config);
        let mut decisions = self.pair_brokers();
        if decisions.iter().any(Decision::has_barred_bundles) {
            self = self.divert_barred_bundles(&mut decisions);
        }
        self.remember(&decisions);

        let mut plan = self.draft.finish();
        for decision in decisions {
            decision.explain_in(&mut plan);
        }
        plan
    }

    /// Repeatedly pairs the most loaded available broker with the least loaded one, and returns the
    /// decision for each pair.
    fn pair_brokers(&mut self) -> Vec<Decision<'a>> {
        let mut decisions: Vec<Decision<'a>> = Vec::new();
        while let Some(hot) = self.free.pop_back() {
            let Some(mut decision) = self.decide(hot, 0) else {
                self.draft.stop(hot.state.id, StopReason::Middle);
                break;
            };
            if self.is_blocked(&decision) {
                // The cold broker stays free for the next hot one. Otherwise a single large bundle
                // on the hottest broker would keep a new broker empty forever.
                decision = self.try_other_partners(hot).unwrap_or(decision);
            } else if !decision.has_moves() && hot.partners == 0 {
                // The cold broker does not wait for this one while another is ready to shed.
                let stays_free = decision.lacks_hits() && self.has_due_partner();
                if !stays_free {
                    self.free.pop_front();
                }
            }

            // A broker that has shed needs no reason why it sheds no more.
            if hot.partners == 0 || decision.has_moves() {
                if let Some(earlier) = decisions.last_mut().filter(|_| hot.partners > 0) {
                    earlier.forget_kept_bundles();
                }
                decisions.push(decision);
            }
        }
        decisions
    }

    /// Whether a pair has differed for long enough to shed, but can move no bundle.
    fn is_blocked(&self, decision: &Decision<'_>) -> bool {
        // Barred bundles may still find another broker, unless that failed in the last round.
        let may_divert =
            decision.has_barred_bundles() && !self.shedder.stuck.contains(&decision.verdict.hot);
        decision.verdict.is_due() && !decision.has_moves() && !may_divert
    }

    /// Whether one of the most loaded available brokers has enough hits to shed to the least loaded
    /// one.
    fn has_due_partner(&self) -> bool {
        let AvgShedder { hits, config, .. } = &*self.shedder;
        let mut free = self.free.iter();
        free.next().is_some_and(|&cold| {
            let mut hottest = free.rev().take(PARTNERS_TRIED);
            hottest.any(|&hot| hits.verdict(&Pair { hot, cold }, config).is_due())
        })
    }

    /// Tries further partners for `hot`, after the least loaded broker could take no bundle.
    /// Returns the first decision that moves one.
    fn try_other_partners(&mut self, hot: RankedBroker<'a>) -> Option<Decision<'a>> {
        let capacity_of = capacity_for(&hot, self.weights);
        let mut largest_tried = capacity_of(self.free.front()?);
        for index in 1..self.free.len() {
            // A larger machine may have room for a bundle that fits on none of the colder ones.
            let capacity = capacity_of(self.free.get(index)?);
            if index >= PARTNERS_TRIED && capacity <= largest_tried {
                continue;
            }
            largest_tried = largest_tried.max(capacity);
            let decision = self.decide(hot, index)?;
            if decision.has_moves() {
                return Some(decision);
            }
        }
        None
    }

    /// Pairs `hot` with the broker at `index` in `free`, and adds their moves to the plan. Returns
    /// `None` if there is no such broker.
    fn decide(&mut self, hot: RankedBroker<'a>, index: usize) -> Option<Decision<'a>> {
        let cold = *self.free.get(index)?;
        let pair = Pair { hot, cold };
        let verdict = self.shedder.hits.verdict(&pair, &self.shedder.config);
        let threshold = pair.low_threshold(&self.shedder.config);
        let outcome = check_due(&verdict, threshold).and_then(|()| {
            let level = self.level_to_aim_at(&pair, index);
            let chosen = self.even_out(&pair, level)?;
            if chosen.count > 0 {
                self.free.remove(index);
                if let Some(level) = level.filter(|_| self.allows_several_partners()) {
                    self.free_again(chosen.after, index, level);
                }
            }
            Ok(chosen)
        });
        Some(Decision { verdict, outcome })
    }

    /// Returns the score that a pair should aim at: the one that it and the remaining brokers would
    /// have under even load. Returns `None` if the pair should simply equalize its own two scores.
    fn level_to_aim_at(&self, pair: &Pair<'a>, index: usize) -> Option<f64> {
        if !self.uses_level && self.basis == Basis::Resources {
            return None;
        }
        // Brokers that have had their turn do not count. So a bundle that is too large to move does
        // not raise the level, and later pairs make up for what did not fit earlier.
        let level = even_level(&pair.hot, self.free.range(index..), self.weights);
        // No two brokers within this distance of the level differ by the threshold.
        let distance_max = pair.low_threshold(&self.shedder.config) / 2.0;
        let is_far = (pair.middle() - level).abs() > distance_max;
        let has_moved = pair.hot.partners + pair.cold.partners > 0;
        (is_far || has_moved).then_some(level)
    }

    /// Whether a broker may have more than one partner in this round. It may not if the user has
    /// changed `unload_ratio_max`, which then limits what a broker sheds in a round.
    fn allows_several_partners(&self) -> bool {
        self.uses_level && self.shedder.config.unload_ratio_max == EVEN_RATIO
    }

    fn tolerance(&self, pair: &Pair<'a>) -> f64 {
        TOLERANCE * pair.low_threshold(&self.shedder.config)
    }

    /// After a pair's moves, makes the broker that is further from the target score `level`
    /// available for another pair, unless both are close enough, or that broker sheds and has
    /// already had `PARTNERS_MAX` partners. The broker keeps its rank, so that no broker both sheds
    /// and receives.
    fn free_again(&mut self, mut pair: Pair<'a>, index: usize, level: f64) {
        pair.hot.partners += 1;
        pair.cold.partners += 1;
        let excess = pair.hot.state.score() - level;
        let room = level - pair.cold.state.score();
        if excess.max(room) <= self.tolerance(&pair) {
            return;
        }
        if room > excess {
            self.free.insert(index, pair.cold);
        } else if pair.hot.partners < PARTNERS_MAX {
            self.free.push_back(pair.hot);
        }
    }

    /// Chooses the bundles that move within a pair, and adds them to the plan. `level` is the score
    /// to aim at, or `None` to equalize the two brokers.
    fn even_out(&mut self, pair: &Pair<'a>, level: Option<f64>) -> Result<Chosen<'a>, StopReason> {
        let mut to_middle = self.share_of_difference(pair)?;
        let mut wanted = to_middle;
        if let Some(level) = level {
            if self.allows_several_partners() {
                to_middle.amount = pair.excess_above(pair.middle(), wanted.measure);
                // Without the tolerance, every broker of a large cluster would send its smallest
                // bundle to a new one.
                wanted.amount = pair.excess_above(level - self.tolerance(pair), wanted.measure);
            }
            // Load that takes a broker past the level would have to move a second time.
            wanted.amount = wanted.amount.min(pair.room_below(level, wanted.measure));
        }
        let mut chosen = pair.choose(wanted, Mode::Safe, &mut self.draft);
        if chosen.count > 0 {
            return Ok(chosen);
        }

        // A larger bundle still narrows the gap. Reversing the pair is worthwhile only for the
        // hottest broker that can shed, and must not exceed a ratio that the user lowered
        // (`bundle_slightly_above_half_the_difference_moves`).
        let may_overshoot = self.draft.is_empty()
            && chosen.barred.is_empty()
            && self.shedder.config.unload_ratio_max >= EVEN_RATIO;
        let limit = to_middle.amount * if may_overshoot { OVERSHOOT_MAX } else { 1.0 };
        if let Some(amount) = pair.next_larger(wanted, limit, &mut self.draft) {
            chosen = pair.choose(Wanted { amount, ..wanted }, Mode::Safe, &mut self.draft);
        }
        if chosen.count == 0 {
            // The room on this partner does not limit what may be diverted to other brokers.
            chosen.amount.wanted = chosen.amount.wanted.max(to_middle.amount);
        }
        Ok(chosen)
    }

    /// Returns the traffic that should move within a pair if the cluster had no other brokers.
    fn share_of_difference(&self, pair: &Pair<'a>) -> Result<Wanted, StopReason> {
        for broker in [&pair.hot.state, &pair.cold.state] {
            if !broker.load.traffic.is_sound() {
                let broker = broker.id.clone();
                return Err(StopReason::UnsoundTraffic { broker });
            }
        }
        let config = &self.shedder.config;
        if self.basis == Basis::Resources {
            return pair.share_of_traffic(config);
        }
        // The minimums are rates, and mean nothing for a metric.
        let half = pair.excess_above(pair.middle(), Measure::Messages);
        Ok(Wanted {
            measure: Measure::Messages,
            amount: half * config.unload_ratio_max / EVEN_RATIO,
            minimum: 0.0,
        })
    }

    /// Moves each bundle that the constraints kept from its owner's partner to the least loaded
    /// broker that is allowed to own it. This comes after all pairs, or it would fill brokers
    /// before their own partners shed to them.
    fn divert_barred_bundles(mut self, decisions: &mut [Decision<'a>]) -> Self {
        let brokers = self.brokers_after(decisions);
        let mut rebalancer = Rebalancer::continuing(self.draft, brokers.into_iter(), self.weights);
        for chosen in decisions
            .iter_mut()
            .flat_map(|decision| &mut decision.outcome)
        {
            for barred in std::mem::take(&mut chosen.barred) {
                let fits = barred.traffic <= chosen.amount.wanted - chosen.amount.reached;
                if fits && rebalancer.move_one(chosen.after.hot.state.id, &barred.movable) {
                    chosen.amount.reached += barred.traffic;
                    chosen.count += 1;
                } else {
                    chosen.kept_bundles.add(barred.movable.bundle, barred.rule);
                }
            }
        }
        self.draft = rebalancer.draft;
        self
    }

    /// Returns the brokers with valid traffic as they will be after the moves so far, sorted by
    /// name.
    fn brokers_after(&self, decisions: &[Decision<'a>]) -> Vec<BrokerState<'a>> {
        let mut states = BTreeMap::new();
        for RankedBroker { state, .. } in &self.ranking {
            if state.load.traffic.is_sound() {
                states.insert(state.id, *state);
            }
        }
        for chosen in decisions.iter().flat_map(|decision| &decision.outcome) {
            let Pair { hot, cold } = chosen.after;
            states.insert(hot.state.id, hot.state);
            states.insert(cold.state.id, cold.state);
        }
        states.into_values().collect()
    }

    /// Prepares the next round: resets the hit counts of the pairs that moved bundles, and records
    /// the brokers that should have shed but could not.
    fn remember(&mut self, decisions: &[Decision<'_>]) {
        self.shedder.stuck.clear();
        for decision in decisions {
            let pair = &decision.verdict;
            if decision.has_moves() {
                self.shedder.hits.forget(&pair.hot);
                self.shedder.hits.forget(&pair.cold);
            } else if pair.is_due() {
                // The broker keeps its hits, so that it sheds as soon as the obstacle is gone.
                self.shedder.stuck.insert(pair.hot.clone());
            }
        }
    }
}
