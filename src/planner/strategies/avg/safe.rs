//! One round of safe mode. [`Round::plan`] lists its steps.

use super::config::EVEN_RATIO;
use super::pair::{Decision, Pair, RankedBroker, check_due, rank};
use super::select::{Chosen, Partners, biggest_bundle};
use super::{AvgShedder, Config, metric};
use crate::planner::engine::draft::Draft;
use crate::planner::engine::guard::BrokerState;
use crate::planner::engine::model::LastingLoad;
use crate::planner::engine::rebalancer::Rebalancer;
use crate::planner::{Constraints, Mode, Plan, StopReason, Wanted, Weights, score};
use std::collections::{BTreeMap, VecDeque};

/// How many of the free brokers at the other end of the ranking one tries as its partner. Without a
/// limit, a cluster in which nothing can move would try every possible pair in every round.
const PARTNERS_TRIED: usize = 4;

/// What a round balances.
#[derive(Clone, Copy, Debug)]
pub(super) enum Basis {
    /// Resources score the brokers, and traffic sizes the bundles.
    Resources,
    /// A metric does both. `level` is the score of every broker in an even cluster.
    Metric { level: f64 },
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

/// A plan under construction, with the strategy whose memory it updates.
pub(super) struct Round<'a> {
    shedder: &'a mut AvgShedder,
    basis: Basis,
    weights: Weights,
    draft: Draft<'a>,
    /// The brokers that take part, coldest first.
    ranking: Vec<RankedBroker<'a>>,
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
        let ranking = rank(&mut draft, &unsettled);
        Self {
            shedder,
            basis,
            weights,
            draft,
            ranking,
        }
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
        let mut free = VecDeque::from(self.ranking.clone());
        let mut decisions = Vec::new();
        while let Some(hot) = free.pop_back() {
            let Some(&cold) = free.front() else {
                self.draft.stop(hot.id, StopReason::Middle);
                break;
            };
            let decision = self.decide(&Pair { hot, cold });
            if self.is_blocked(&decision) {
                // The cold broker stays free for the next hot one. Otherwise a single large bundle
                // on the hottest broker would keep a new broker empty forever.
                let alternative = self.try_other_partners(hot, &mut free);
                decisions.push(alternative.unwrap_or(decision));
            } else if decision.lacks_hits() && self.has_due_partner(cold, &free) {
                // The cold broker does not wait for this one while another is ready to shed.
                decisions.push(decision);
            } else {
                free.pop_front();
                decisions.push(decision);
            }
        }
        decisions
    }

    /// Whether a pair is due, but can move nothing.
    fn is_blocked(&self, decision: &Decision<'_>) -> bool {
        // Barred bundles may still find another broker, unless that failed in the last round.
        let may_divert =
            decision.has_barred_bundles() && !self.shedder.stuck.contains(&decision.verdict.hot);
        decision.verdict.is_due() && !decision.has_moves() && !may_divert
    }

    /// Whether one of the hottest free brokers would be due in a pair with this cold one.
    fn has_due_partner(&self, cold: RankedBroker<'a>, free: &VecDeque<RankedBroker<'a>>) -> bool {
        let AvgShedder { hits, config, .. } = &*self.shedder;
        let mut hottest = free.iter().skip(1).rev().take(PARTNERS_TRIED);
        hottest.any(|&hot| hits.verdict(&Pair { hot, cold }, config).is_due())
    }

    /// Sheds to the first broker after the coldest that can take a bundle, and removes it from `free`.
    fn try_other_partners(
        &mut self,
        hot: RankedBroker<'a>,
        free: &mut VecDeque<RankedBroker<'a>>,
    ) -> Option<Decision<'a>> {
        let capacity = capacity_for(hot, self.weights);
        let mut largest_tried = capacity(*free.front()?);
        for (index, &cold) in free.iter().enumerate().skip(1) {
            // A larger machine may have room for a bundle that fits on none of the colder ones.
            if index >= PARTNERS_TRIED && capacity(cold) <= largest_tried {
                continue;
            }
            largest_tried = largest_tried.max(capacity(cold));
            let decision = self.decide(&Pair { hot, cold });
            if decision.has_moves() {
                free.remove(index);
                return Some(decision);
            }
        }
        None
    }

    fn decide(&mut self, pair: &Pair<'a>) -> Decision<'a> {
        let verdict = self.shedder.hits.verdict(pair, &self.shedder.config);
        let outcome = check_due(&verdict, &self.shedder.config).and_then(|()| self.even_out(pair));
        Decision { verdict, outcome }
    }

    /// Adds the moves of a pair that is due to the plan.
    fn even_out(&mut self, pair: &Pair<'a>) -> Result<Chosen<'a>, StopReason> {
        for broker in [pair.hot, pair.cold] {
            if !broker.load.traffic.is_sound() {
                let broker = broker.id.clone();
                return Err(StopReason::UnsoundTraffic { broker });
            }
        }
        let config = &self.shedder.config;
        let partners = Partners::new(pair, self.weights);
        let wanted = match self.basis {
            Basis::Resources => self.limit_to_share(pair, partners.wanted(config)?),
            Basis::Metric { level } => metric::wanted(pair.hot.load, pair.cold.load, level, config),
        };
        let chosen = partners.choose(wanted, Mode::Safe, &mut self.draft);

        // If nothing fits, a somewhat larger bundle still narrows the gap. That is only worthwhile
        // for the hottest broker that can shed, and must not exceed a ratio that the user lowered.
        let may_overshoot = self.draft.is_empty()
            && chosen.barred.is_empty()
            && config.unload_ratio_max >= EVEN_RATIO;
        let guard = &self.draft.guard;
        if may_overshoot
            && let Some(amount) = guard.next_larger(pair.hot.load, wanted.measure, wanted.amount)
        {
            return Ok(partners.choose(Wanted { amount, ..wanted }, Mode::Safe, &mut self.draft));
        }
        Ok(chosen)
    }

    /// Limits what an empty broker receives to its share of all traffic. It still gets half of what
    /// it would otherwise, and enough for any bundle that would have fitted.
    ///
    /// If the cluster more than doubles, half of an old broker exceeds that share. The excess
    /// would be missing on the other new brokers until its bundles have cooled down.
    fn limit_to_share(&self, pair: &Pair<'a>, wanted: Wanted) -> Wanted {
        let lasting = self.draft.guard.lasting;
        let is_leader = lasting.is_some_and(|lasting| lasting.equalizes_scores);
        if !is_leader || !pair.cold.load.bundles.is_empty() {
            return wanted;
        }
        let capacity = capacity_for(pair.hot, self.weights);
        let mut all_traffic = 0.0;
        let mut all_capacity = 0.0;
        for &broker in &self.ranking {
            if broker.load.traffic.is_sound() {
                all_traffic += wanted.measure.of(&broker.load.traffic);
                all_capacity += capacity(broker);
            }
        }
        let share = all_traffic * capacity(pair.cold) / all_capacity;
        // A small machine is level with its partner long before it has the wanted amount.
        let room = Partners::new(pair, self.weights).traffic_for_equal_scores(wanted.measure);
        // Constraints may keep most brokers out of this traffic, and then the share is too low.
        let limit = share.max(wanted.amount.min(room) / 2.0);
        let limit = limit.max(biggest_bundle(pair.hot.load, wanted.measure));
        Wanted {
            amount: wanted.amount.min(limit),
            ..wanted
        }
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
            let Partners { hot, cold } = chosen.partners;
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

/// Returns a function that gives a broker's limit of the resource of which `hot` uses the most.
fn capacity_for(hot: RankedBroker<'_>, weights: Weights) -> impl Fn(RankedBroker<'_>) -> f64 {
    let fullest = score(hot.load, weights, Mode::Safe).and_then(|score| score.resource);
    move |broker| {
        let resource = fullest.and_then(|kind| broker.load.resource(kind));
        resource.map_or(0.0, |resource| resource.limit)
    }
}
