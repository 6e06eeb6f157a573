//! The avg strategy: pairs the most loaded broker with the least loaded one, and evens out pairs
//! that differ enough for long enough.

mod config;
mod hits;
mod metric;
mod select;

pub use crate::planner::{Mode, Weights};
pub use config::Config;
pub use hits::HitCounts;
pub(crate) use metric::PREFERRED as MEASURED_METRIC;

use crate::ids::BrokerId;
use crate::planner::engine::draft::Draft;
use crate::planner::engine::guard::BrokerState;
use crate::planner::engine::model::{Estimator, LastingLoad};
use crate::planner::engine::rebalancer::Rebalancer;
use crate::planner::engine::two_modes::with_settings;
use crate::planner::engine::unsettled::UnreportedMoves;
use crate::planner::input::score;
use crate::planner::{
    BrokerLoad, ClusterLoad, Constraints, Context, Findings, PairVerdict, Plan, Score, Shedder,
    StopReason, Wanted,
};
use hits::{HitCounter, Pair};
use metric::MetricLoad;
use select::{Chosen, Selection};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many of the coldest free brokers a hot one tries as its partner.
const PARTNERS_TRIED: usize = 4;

/// Pairs the most loaded broker with the least loaded one, the second with the second, and so on.
///
/// A pair is triggered if its scores differ by the low threshold for some rounds, or by the high
/// one for a few. Then a share of the difference in traffic moves from the hotter to the colder
/// broker: by messages if that is worth a move, else by bytes, the biggest bundle that fits first.
///
/// [`Mode::Reference`] decides like Apache Pulsar. [`Mode::Safe`], the default, differs:
///
/// - Percentages are exact. Ties between brokers or bundles are broken by name.
/// - A resource without a valid report is ignored; a broker without any is excluded.
/// - It plans by the load that lasts: noise is averaged over 20 minutes, and a step that stands out
///   from the noise counts at once. The more noise, the more a move must gain.
/// - Hits count for each broker that leads the coldest one by a threshold, and in a row. A broker
///   cannot use the hits of its partner.
/// - If a triggered pair can move nothing, both brokers try other partners.
/// - Where traffic does not explain the scores, as on machines of different sizes, the amount evens
///   out the scores. If no bundle fits, one of up to one and a half times the amount may move.
/// - A count starts again after a move, not after a failed attempt.
/// - A bundle moves only if the sum of the squares of both scores falls, whether CPU and memory
///   follow messages or bytes. A leader also moves bundles from a large machine to a small one
///   that stays the colder of the two, which may raise that sum.
/// - A bundle that the colder broker may not have goes to the least loaded broker that may, after
///   every pair has had its turn.
/// - A broker whose report does not show a move yet is excluded, for at most three rounds.
/// - If the reports lack resource usage or traffic, it balances the
///   [metric](crate::planner::Metric) `load`, or else the first by name, which then scores the
///   brokers and sizes the bundles. A broker receives at most its share of the load in one round.
///
/// # Examples
///
/// ```
/// use deedbook::planner::avg::{AvgShedder, Config};
/// use deedbook::planner::{BrokerLoad, ClusterLoad, Constraints, Resource, Shedder};
///
/// let mut load = ClusterLoad::default();
/// for (name, percent) in [("a", 80.0), ("b", 20.0)] {
///     let broker = load.brokers.entry(name.parse()?).or_default();
///     broker.cpu = Some(Resource::new(percent, 100.0));
/// }
/// let mut shedder = AvgShedder::new(Config::default())?;
/// let plan = shedder.plan(&load, &Constraints::default());
/// assert!(plan.moves.is_empty());
/// let stopped = plan.brokers[&"a".parse()?].stopped.as_ref().map(ToString::to_string);
/// assert_eq!(
///     stopped.as_deref(),
///     Some("too few hits in a row: 1 of 8 over the low threshold, 1 of 2 over the high one")
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct AvgShedder {
    config: Config,
    hits: HitCounter,
    /// The brokers that were due in the last round, and could not shed.
    stuck: BTreeSet<BrokerId>,
    estimator: Estimator,
    unreported: UnreportedMoves,
    /// Set during a round by a metric: the score of every broker in an even cluster.
    level: Option<f64>,
    /// Those of the last round, if it was by a metric.
    findings: Option<Findings>,
}

with_settings!(AvgShedder);

/// A broker that takes part, with its score.
#[derive(Clone, Copy, Debug)]
struct RankedBroker<'a> {
    broker: &'a BrokerId,
    load: &'a BrokerLoad,
    points: f64,
}

/// The verdict about a pair, with the chosen bundles or the rule that stopped it.
type PairResult<'a> = (PairVerdict, Result<Chosen<'a>, StopReason>);

impl AvgShedder {
    /// Returns the counts for the next round, by broker; a broker that is not listed has none.
    #[must_use]
    pub const fn hits(&self) -> &BTreeMap<BrokerId, HitCounts> {
        self.hits.counts()
    }

    /// A metric replaces CPU usage, and counts in full.
    fn weights(&self) -> Weights {
        match self.level {
            Some(_) => Weights::default(),
            None => self.config.weights,
        }
    }

    /// Returns the score of a broker. The reference converts it into a ratio and back, which rounds
    /// twice.
    fn score(&self, load: &BrokerLoad) -> Option<Score> {
        let mut score = score::score(load, self.weights(), self.config.mode)?;
        if self.config.mode == Mode::Reference {
            score.points = score.points / 100.0 * 100.0;
        }
        Some(score)
    }

    /// Decides about one pair.
    fn judge<'a>(&mut self, pair: &Pair<'a>, draft: &mut Draft<'a>) -> PairResult<'a> {
        let (low, high) = self.hits.for_pair(pair, &self.config);
        let verdict = PairVerdict {
            hot: pair.hot.clone(),
            cold: pair.cold.clone(),
            difference: pair.difference,
            low,
            high,
            amount: None,
        };
        let outcome = if pair.difference < self.config.low_threshold_points {
            Err(StopReason::BelowThreshold {
                difference: pair.difference,
                threshold: self.config.low_threshold_points,
            })
        } else if !low.suffice() && !high.suffice() {
            Err(StopReason::TooFewHits { low, high })
        } else {
            if self.config.mode == Mode::Reference {
                self.hits.reset(pair);
            }
            self.shed(pair, draft)
        };
        (verdict, outcome)
    }

    /// Chooses bundles of a triggered pair.
    fn shed<'a>(&self, pair: &Pair<'a>, draft: &mut Draft<'a>) -> Result<Chosen<'a>, StopReason> {
        let brokers = &draft.load.brokers;
        let (Some(hot), Some(cold)) = (brokers.get(pair.hot), brokers.get(pair.cold)) else {
            return Err(StopReason::NoData);
        };
        if self.config.mode == Mode::Safe {
            let halves = [(pair.hot, hot), (pair.cold, cold)];
            if let Some((broker, _)) = halves.iter().find(|(_, load)| !load.traffic.is_sound()) {
                let broker = (*broker).clone();
                return Err(StopReason::UnsoundTraffic { broker });
            }
        }
        let hot = BrokerState::new(pair.hot, hot, self.weights());
        let cold = BrokerState::new(pair.cold, cold, self.weights());
        let (messages, bytes) = select::wanted(&hot, &cold, &self.config);
        let wanted = if let Some(level) = self.level {
            metric::wanted(hot.load, cold.load, level, &self.config)
        } else if messages.is_enough() {
            messages
        } else if bytes.is_enough() {
            bytes
        } else {
            return Err(StopReason::BelowMinimum { messages, bytes });
        };
        let mode = self.config.mode;
        let choose = |draft: &mut Draft<'a>, wanted| {
            Selection {
                mode,
                draft,
                hot,
                cold,
                wanted,
            }
            .choose()
        };
        let chosen = choose(draft, wanted);
        // A lower ratio is a limit that the user has chosen.
        let may_overshoot = mode == Mode::Safe && self.config.unload_ratio_max >= 0.5;
        // Only the hottest broker that can shed overshoots: others would not lower the peak.
        if may_overshoot
            && draft.is_empty()
            && chosen.barred.is_empty()
            && let Some(amount) = draft
                .guard
                .next_larger(hot.load, wanted.measure, wanted.amount)
        {
            return Ok(choose(draft, Wanted { amount, ..wanted }));
        }
        Ok(chosen)
    }

    /// Counts a hit for each broker that leads the coldest by the threshold. Counting only the
    /// coldest one's partner would never finish, because noise reorders brokers of similar load.
    fn count_hits(&mut self, ranking: &[RankedBroker<'_>]) {
        let threshold = self.config.low_threshold_points;
        let leads = ranking.iter().enumerate().filter_map(|(index, broker)| {
            let lead = Pair::new(broker, ranking.first()?);
            // Exactly the threshold suffices for the brokers that are the hot half of a pair.
            let is_hot_half = 2 * index >= ranking.len();
            (lead.difference > threshold || is_hot_half && lead.difference >= threshold)
                .then_some(lead)
        });
        self.hits.count_in_a_row(leads, &self.config);
    }

    /// Pairs the hottest free broker with the coldest, until none is left. If a pair is due and
    /// can move nothing, both halves try other partners, so that neither blocks the other.
    fn pair_and_judge<'a>(
        &mut self,
        ranking: &[RankedBroker<'a>],
        draft: &mut Draft<'a>,
    ) -> Vec<PairResult<'a>> {
        let mut free: VecDeque<_> = ranking.iter().collect();
        let mut judged = Vec::new();
        while let Some(hot) = free.pop_back() {
            let Some(coldest) = free.front() else {
                draft.stop(hot.broker, StopReason::Middle);
                break;
            };
            let mut result = self.judge(&Pair::new(hot, coldest), draft);
            if self.keeps_partner(&result) {
                free.pop_front();
            } else {
                let mut others = free.iter().enumerate().take(PARTNERS_TRIED).skip(1);
                let found = others.find_map(|(index, cold)| {
                    let result = self.judge(&Pair::new(hot, cold), draft);
                    has_moves(&result).then_some((index, result))
                });
                if let Some((index, better)) = found {
                    free.remove(index);
                    result = better;
                }
            }
            judged.push(result);
        }
        judged
    }

    /// Whether a pair stays together: it sheds, is not due yet, or has bundles to
    /// [divert](Self::divert) and has not failed at that before.
    fn keeps_partner(&self, result: &PairResult<'_>) -> bool {
        let (pair, outcome) = result;
        let may_divert = outcome
            .as_ref()
            .is_ok_and(|chosen| !chosen.barred.is_empty());
        has_moves(result) || !pair.is_due() || may_divert && !self.stuck.contains(&pair.hot)
    }

    /// Finds other destinations for bundles that the partner may not have, after every partner has
    /// got its share: the least loaded broker that may have the bundle and is better off with it.
    fn divert<'a>(
        &self,
        draft: Draft<'a>,
        ranking: &[RankedBroker<'a>],
        judged: &mut [PairResult<'a>],
    ) -> Draft<'a> {
        let mut chosen: Vec<_> = judged.iter_mut().flat_map(|(_, choice)| choice).collect();
        if chosen.iter().all(|choice| choice.barred.is_empty()) {
            return draft;
        }
        let sound = ranking.iter().filter(|one| one.load.traffic.is_sound());
        let weights = self.weights();
        let mut states: BTreeMap<_, _> = sound
            .map(|one| (one.broker, BrokerState::new(one.broker, one.load, weights)))
            .collect();
        let halves = chosen.iter().flat_map(|choice| choice.halves);
        states.extend(halves.map(|state| (state.id, state)));
        let mut rebalancer = Rebalancer::continuing(draft, states.into_values(), weights);
        for choice in &mut chosen {
            for refused in std::mem::take(&mut choice.barred) {
                let fits = refused.traffic <= choice.amount.wanted - choice.amount.reached;
                let [hot, _] = choice.halves;
                if fits && rebalancer.move_one(hot.id, &refused.movable) {
                    choice.amount.reached += refused.traffic;
                    choice.count += 1;
                } else {
                    choice
                        .kept_bundles
                        .add(refused.movable.bundle, refused.rule);
                }
            }
        }
        rebalancer.draft
    }

    /// Records the reports of a round, and returns the load to plan by.
    pub(crate) fn observe<'a>(
        &mut self,
        load: &'a ClusterLoad,
        context: &Context,
    ) -> LastingLoad<'a> {
        let weights = self.weights();
        LastingLoad::observe(&mut self.estimator, load, weights, context)
    }

    fn plan_safely(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) -> Plan {
        let lasting = self.observe(load, context);
        let mut plan = self.decide_safely(&lasting, constraints);
        lasting.restore_reported(&mut plan);
        self.await_reports(&plan);
        plan
    }

    /// Plans one round without remembering the moves: the global planner may still change them.
    pub(crate) fn decide_safely(
        &mut self,
        lasting: &LastingLoad<'_>,
        constraints: &Constraints,
    ) -> Plan {
        let unsettled = self.unreported.unsettled(&lasting.load);
        let mut draft = Draft::new(&lasting.load, constraints, |report| self.score(report));
        draft.explained = self.config.explain_bundles;
        draft.guard.lasting = Some(lasting);
        let ranking = rank(&mut draft, &unsettled);
        self.count_hits(&ranking);
        let mut judged = self.pair_and_judge(&ranking, &mut draft);
        let mut draft = self.divert(draft, &ranking, &mut judged);
        self.stuck.clear();
        for result in judged {
            let has_moves = has_moves(&result);
            let (pair, outcome) = result;
            if has_moves {
                self.hits.forget(&pair.hot);
                self.hits.forget(&pair.cold);
            } else if pair.is_due() {
                self.stuck.insert(pair.hot.clone());
            }
            record(&mut draft.plan, pair, outcome);
        }
        draft.finish()
    }

    fn plan_like_reference(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        let mut draft = Draft::new(load, constraints, |report| self.score(report));
        draft.explained = self.config.explain_bundles;
        let ranking = rank(&mut draft, &BTreeSet::new());
        let (pairs, middle) = pair_like_reference(&ranking);
        self.hits.count_like_reference(&pairs, &self.config);
        for pair in &pairs {
            let (verdict, outcome) = self.judge(pair, &mut draft);
            record(&mut draft.plan, verdict, outcome);
        }
        if let Some(middle) = middle {
            draft.stop(middle, StopReason::Middle);
        }
        draft.finish()
    }

    /// Restarts the counts of all brokers of a changed plan.
    pub(crate) fn reset_hits(&mut self, plan: &Plan) {
        for planned in &plan.moves {
            self.hits.forget(&planned.from);
            self.hits.forget(&planned.to);
        }
    }

    /// Remembers the moves of a plan until the reports show them.
    pub(crate) fn await_reports(&mut self, plan: &Plan) {
        self.unreported.add(&plan.moves);
    }
}

impl Shedder for AvgShedder {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        self.plan_with(load, constraints, &Context::default())
    }

    fn plan_with(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) -> Plan {
        self.findings = None;
        if self.config.mode == Mode::Reference {
            return self.plan_like_reference(load, constraints);
        }
        let Some(by_metric) = MetricLoad::new(load, &context.profiles, self.config.weights) else {
            return self.plan_safely(load, constraints, context);
        };
        self.level = Some(by_metric.level);
        let mut plan = self.plan_safely(&by_metric.load, constraints, context);
        self.level = None;
        self.findings = Some(by_metric.restore(&mut plan, load));
        plan
    }

    fn findings(&self) -> Option<&Findings> {
        self.findings.as_ref()
    }

    fn settings_json(&self) -> Option<String> {
        let strategy = crate::planner::Strategy::Avg;
        crate::planner::shedder::to_json(strategy, &self.config)
    }

    fn spread_tolerated(&self) -> Option<f64> {
        Some(self.config.low_threshold_points)
    }

    fn noise(&self) -> f64 {
        self.estimator.noise()
    }

    fn is_reference(&self) -> bool {
        self.config.mode == Mode::Reference
    }
}

/// Returns the brokers that take part, least loaded first; ties are broken by name.
fn rank<'a>(draft: &mut Draft<'a>, unsettled: &BTreeSet<BrokerId>) -> Vec<RankedBroker<'a>> {
    let scored = draft.scored_brokers(unsettled).into_iter();
    let scored = scored.map(|(broker, load, points)| RankedBroker {
        broker,
        load,
        points,
    });
    let mut ranking: Vec<_> = scored.collect();
    // The sort is stable, and the brokers come by name.
    ranking.sort_by(|a, b| a.points.total_cmp(&b.points));
    ranking
}

/// Pairs the last with the first, the last but one with the second, and so on. The broker in the
/// middle of an odd number is its own partner.
fn pair_like_reference<'a>(ranking: &[RankedBroker<'a>]) -> (Vec<Pair<'a>>, Option<&'a BrokerId>) {
    let half = ranking.len() / 2;
    let middle = (ranking.len() % 2 == 1)
        .then(|| ranking.get(half))
        .flatten();
    let cold = ranking.iter().take(half);
    let hot = ranking.iter().rev().take(half);
    let mut pairs: Vec<_> = hot
        .zip(cold)
        .map(|(hot, cold)| Pair::new(hot, cold))
        .collect();
    pairs.extend(middle.map(|middle| Pair::new(middle, middle)));
    (pairs, middle.map(|middle| middle.broker))
}

impl<'a> Pair<'a> {
    fn new(hot: &RankedBroker<'a>, cold: &RankedBroker<'a>) -> Self {
        Self {
            hot: hot.broker,
            cold: cold.broker,
            difference: hot.points - cold.points,
        }
    }
}

fn has_moves((_, outcome): &PairResult<'_>) -> bool {
    outcome.as_ref().is_ok_and(|chosen| chosen.count > 0)
}

/// Records the result of a pair in the plan.
fn record(plan: &mut Plan, mut pair: PairVerdict, outcome: Result<Chosen<'_>, StopReason>) {
    if let Some(cold) = plan.brokers.get_mut(&pair.cold) {
        let hot = pair.hot.clone();
        cold.stopped = Some(StopReason::Colder { hot });
    }
    let (stopped, kept) = match outcome {
        Err(rule) => (Some(rule), Vec::new()),
        Ok(chosen) => {
            pair.amount = Some(chosen.amount);
            let none = chosen.count == 0;
            let stopped = none.then(|| chosen.kept_bundles.stopped(chosen.amount));
            (stopped, chosen.kept_bundles.explained())
        }
    };
    if let Some(hot) = plan.brokers.get_mut(&pair.hot) {
        (hot.stopped, hot.kept) = (stopped, kept);
    }
    plan.pairs.push(pair);
}
