//! One round of safe mode. [`Round::plan`] lists its steps.

use super::amount::{Gap, with_slack};
use super::config::EVEN_RATIO;
use super::free::{FreeBroker, FreeBrokers, Role};
use super::pair::{Decision, Pair, RankedBroker, check_due, rank};
use super::select::{Chosen, Partners};
use super::{AvgShedder, Config};
use crate::planner::engine::draft::Draft;
use crate::planner::engine::guard::{BrokerState, OVERSHOOT_MAX};
use crate::planner::engine::model::LastingLoad;
use crate::planner::engine::rebalancer::Rebalancer;
use crate::planner::engine::thresholds;
use crate::planner::{
    Constraints, Measure, Mode, Newcomers, Plan, StopReason, Wanted, Weights, score,
};
use std::collections::BTreeMap;

/// A broker within this share of the low threshold from the even level needs no further partner.
const TOLERANCE: f64 = 1.0 / 3.0;

/// How many of the free brokers at the other end of the ranking one tries as its partner. Without a
/// limit, a cluster in which nothing can move would try every possible pair in every round.
const PARTNERS_TRIED: usize = 4;

/// What a round balances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Basis {
    /// Resources score the brokers, and traffic sizes the bundles.
    Resources,
    /// A metric does both.
    Metric,
}

impl Basis {
    pub(super) fn weights(self, config: &Config) -> Weights {
        match self {
            Self::Resources => config.weights,
            // The metric takes the place of CPU usage, and must count even if CPU has no weight.
            Self::Metric => Weights::default(),
        }
    }
}

/// A plan under construction, with the strategy whose memory it updates.
pub(super) struct Round<'a> {
    shedder: &'a mut AvgShedder,
    basis: Basis,
    weights: Weights,
    uses_level: bool,
    draft: Draft<'a>,
    /// The brokers that take part, coldest first.
    ranking: Vec<RankedBroker<'a>>,
    free: FreeBrokers<'a>,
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
        let mut ranking = rank(&mut draft, &unsettled);
        if lasting.is_leader && shedder.config.has_default_thresholds() {
            scale_thresholds(&mut ranking, weights);
        }
        Self {
            shedder,
            basis,
            weights,
            uses_level: uses_level(lasting, &ranking),
            draft,
            free: FreeBrokers::new(&ranking, weights),
            ranking,
        }
    }

    /// Lets bundles in their cool-down move to the brokers that have joined since.
    pub(super) const fn admit(&mut self, newcomers: &'a Newcomers) {
        self.draft.guard.legality.newcomers = Some(newcomers);
    }

    pub(super) fn plan(mut self) -> Plan {
        self.shedder
            .hits
            .count_leads(&self.ranking, &self.shedder.config);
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

    /// Pairs the hottest free broker with the coldest, until none is left.
    fn pair_brokers(&mut self) -> Vec<Decision<'a>> {
        let mut decisions: Vec<Decision<'a>> = Vec::new();
        while let Some(hot) = self.free.take_hottest() {
            let decision = self.find_partner(&hot);
            match decision {
                Some(decision) if hot.role == Role::Unpaired => decisions.push(decision),
                None if hot.role == Role::Unpaired => {
                    self.draft.stop(hot.ranked.id, StopReason::Middle)
                }
                Some(decision) if decision.has_moves() => {
                    let mut earlier = decisions.iter_mut();
                    if let Some(last) = earlier.rfind(|pair| pair.verdict.hot == *hot.ranked.id) {
                        last.forget_kept_bundles();
                    }
                    decisions.push(decision);
                }
                // A broker that has shed needs no reason why it sheds no more.
                _ => {}
            }
        }
        decisions
    }

    /// Returns `None` if no broker is free.
    fn find_partner(&mut self, hot: &FreeBroker<'a>) -> Option<Decision<'a>> {
        let decision = self.decide(hot, 0)?;
        if self.is_blocked(&decision) {
            // The cold broker stays free for the next hot one. Otherwise a single large bundle on
            // the hottest broker would keep a new broker empty forever.
            return self.try_other_partners(hot).or(Some(decision));
        }
        // The cold broker does not wait for this one while another is ready to shed.
        let stays_free =
            hot.role == Role::Source || decision.lacks_hits() && self.has_due_partner();
        if !decision.has_moves() && !stays_free {
            self.free.remove(0);
        }
        Some(decision)
    }

    /// Whether a pair is due, but can move nothing.
    fn is_blocked(&self, decision: &Decision<'_>) -> bool {
        // Barred bundles may still find another broker, unless that failed in the last round.
        let may_divert =
            decision.has_barred_bundles() && !self.shedder.stuck.contains(&decision.verdict.hot);
        decision.verdict.is_due() && !decision.has_moves() && !may_divert
    }

    /// Whether one of the hottest free brokers would be due in a pair with the coldest.
    fn has_due_partner(&self) -> bool {
        let AvgShedder { hits, config, .. } = &*self.shedder;
        let mut free = self.free.coldest_first().map(|broker| broker.ranked);
        let Some(cold) = free.next() else {
            return false;
        };
        let mut hottest = free.rev().take(PARTNERS_TRIED);
        hottest.any(|hot| hits.verdict(&Pair { hot, cold }, config).is_due())
    }

    /// Sheds to the first broker after the coldest that can take a bundle.
    fn try_other_partners(&mut self, hot: &FreeBroker<'a>) -> Option<Decision<'a>> {
        let resource = hot.fullest(self.weights);
        let mut largest_tried = 0.0;
        let mut partners = Vec::new();
        for (index, cold) in self.free.coldest_first().enumerate() {
            // A larger machine may have room for a bundle that fits on none of the colder ones.
            let capacity = cold.capacity(resource);
            if cold.role != Role::Source && (index < PARTNERS_TRIED || capacity > largest_tried) {
                largest_tried = capacity.max(largest_tried);
                partners.push(index);
            }
        }
        let mut others = partners.into_iter().skip(1);
        others.find_map(|index| self.decide(hot, index).filter(Decision::has_moves))
    }

    /// Pairs a broker with the free one at an index, and adds their moves to the plan.
    fn decide(&mut self, hot: &FreeBroker<'a>, index: usize) -> Option<Decision<'a>> {
        let cold = *self.free.coldest_first().nth(index)?;
        let pair = Pair {
            hot: hot.ranked,
            cold: cold.ranked,
        };
        let threshold = pair.low_threshold(&self.shedder.config);
        let verdict = self.shedder.hits.verdict(&pair, &self.shedder.config);
        let outcome = check_due(&verdict, threshold).and_then(|()| {
            let level = self.free.level(hot, index, self.weights);
            let partners = Partners {
                hot: hot.state,
                cold: cold.state,
                has_shed: hot.role == Role::Source,
            };
            let chosen = self.even_out(&pair, partners, level)?;
            if chosen.count > 0 {
                self.free.remove(index);
                self.free_again(&pair, &chosen.partners, level);
            }
            Ok(chosen)
        });
        Some(Decision { verdict, outcome })
    }

    /// After the moves of a pair, lets the broker that is further from the level take another
    /// partner. The other one is done, so a round has fewer pairs than brokers.
    fn free_again(&mut self, pair: &Pair<'a>, after: &Partners<'a>, level: f64) {
        let excess = after.hot.score() - level;
        let room = level - after.cold.score();
        if self.aims_at_level() && excess.max(room) > self.tolerance(pair) {
            self.free.insert(if excess > room {
                FreeBroker {
                    ranked: pair.hot,
                    state: after.hot,
                    role: Role::Source,
                }
            } else {
                FreeBroker {
                    ranked: pair.cold,
                    state: after.cold,
                    role: Role::Destination,
                }
            });
        }
    }

    fn tolerance(&self, pair: &Pair<'a>) -> f64 {
        TOLERANCE * pair.low_threshold(&self.shedder.config)
    }

    /// Whether brokers are brought to the even level. A configured `unload_ratio_max` says by
    /// itself how much a broker sheds in a round.
    fn aims_at_level(&self) -> bool {
        self.uses_level && self.shedder.config.unload_ratio_max == EVEN_RATIO
    }

    /// Adds the moves of a pair that is due to the plan.
    fn even_out(
        &mut self,
        pair: &Pair<'a>,
        partners: Partners<'a>,
        level: f64,
    ) -> Result<Chosen<'a>, StopReason> {
        let most = self.most(pair, &partners)?;
        let gap = Gap::new(&partners, pair.hot.points, most.measure);
        // Load that takes a broker past the level would have to move a second time.
        let mut wanted = most;
        if self.uses_level || self.basis == Basis::Metric {
            wanted.amount = wanted.amount.min(with_slack(gap.room(level)));
        }
        if self.aims_at_level() {
            // Bundles rarely add up to the amount. If every source stopped above the level, a new
            // broker would lack the sum of their remainders.
            let lowest = level - self.tolerance(pair);
            wanted.amount = wanted.amount.min(with_slack(gap.excess(lowest)));
        }
        let mut chosen = partners.choose(wanted, Mode::Safe, &mut self.draft);

        if chosen.count == 0 {
            // A larger bundle still narrows the gap. To reverse the pair is only worthwhile for the
            // hottest broker that can shed, and must not exceed a ratio that the user lowered
            // (`bundle_slightly_above_half_the_difference_moves`).
            let may_overshoot = self.draft.is_empty()
                && chosen.barred.is_empty()
                && self.shedder.config.unload_ratio_max >= EVEN_RATIO;
            let limit = most.amount * if may_overshoot { OVERSHOOT_MAX } else { 1.0 };
            if let Some(amount) = partners.next_larger(wanted, limit, &mut self.draft.guard) {
                chosen = partners.choose(Wanted { amount, ..wanted }, Mode::Safe, &mut self.draft);
            }
        }
        if chosen.count == 0 {
            // The room on this partner does not limit what may be diverted to other brokers.
            chosen.amount.wanted = chosen.amount.wanted.max(most.amount);
        }
        Ok(chosen)
    }

    /// Returns what would move if the cluster had no other brokers.
    fn most(&self, pair: &Pair<'a>, partners: &Partners<'a>) -> Result<Wanted, StopReason> {
        for broker in [pair.hot, pair.cold] {
            if !broker.load.traffic.is_sound() {
                let broker = broker.id.clone();
                return Err(StopReason::UnsoundTraffic { broker });
            }
        }
        let config = &self.shedder.config;
        let to_even = |measure| with_slack(Gap::new(partners, pair.hot.points, measure).to_even());
        if self.basis == Basis::Metric {
            return Ok(Wanted {
                measure: Measure::Messages,
                amount: to_even(Measure::Messages) * config.unload_ratio_max / EVEN_RATIO,
                minimum: 0.0,
            });
        }
        // The minimums apply to the difference at the start of the round, like the thresholds.
        let mut most = Partners::new(pair, self.weights).by_traffic(config)?;
        if self.aims_at_level() {
            most.amount = to_even(most.measure);
        }
        Ok(most)
    }

    /// Moves each bundle that the partner may not have to the coldest broker that may. This comes
    /// after all pairs, or it would fill brokers before their own partners shed to them.
    fn divert_barred_bundles(mut self, decisions: &mut [Decision<'a>]) -> Self {
        let brokers = self.brokers_after(decisions);
        let mut rebalancer = Rebalancer::continuing(self.draft, brokers.into_iter(), self.weights);
        for chosen in decisions
            .iter_mut()
            .flat_map(|decision| &mut decision.outcome)
        {
            for barred in std::mem::take(&mut chosen.barred) {
                let fits = barred.traffic <= chosen.amount.wanted - chosen.amount.reached;
                if fits && rebalancer.move_one(chosen.partners.hot.id, &barred.movable) {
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

    /// Returns the brokers with valid traffic as they will be after the moves so far, by name.
    fn brokers_after(&self, decisions: &[Decision<'a>]) -> Vec<BrokerState<'a>> {
        let mut states = BTreeMap::new();
        for broker in &self.ranking {
            if broker.load.traffic.is_sound() {
                let reported = BrokerState::new(broker.id, broker.load, self.weights);
                states.insert(broker.id, reported);
            }
        }
        for chosen in decisions.iter().flat_map(|decision| &decision.outcome) {
            let Partners { hot, cold, .. } = chosen.partners;
            states.insert(hot.id, hot);
            states.insert(cold.id, cold);
        }
        states.into_values().collect()
    }

    /// Updates what the next round starts from.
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

/// Whether a round goes by the even level, or only evens out each pair.
fn uses_level(lasting: &LastingLoad<'_>, ranking: &[RankedBroker<'_>]) -> bool {
    // One report does not show the noise, so it does not justify rearranging the whole cluster
    // (`noise_alone_moves_less_than_a_twentieth_of_the_load_per_hour`). An empty broker is no noise.
    let has_empty_broker = ranking.iter().any(|broker| broker.load.bundles.is_empty());
    let is_reliable = !lasting.is_first_report || has_empty_broker;
    // Two brokers alone simply meet in the middle.
    lasting.is_leader && is_reliable && ranking.len() > 2
}

/// Adapts the thresholds of each broker to the even level of the cluster.
fn scale_thresholds(ranking: &mut [RankedBroker<'_>], weights: Weights) {
    let mut others = FreeBrokers::new(ranking, weights);
    let Some(hottest) = others.take_hottest() else {
        return;
    };
    let level = others.level(&hottest, 0, weights);
    for broker in ranking {
        broker.threshold_scale = thresholds::scale(broker.points, level);
    }
}
