//! Carries out plans, a few moves at a time, and tracks how the moves ended.

use super::owned;
use super::recent_moves::Departure;
use super::spending::Spending;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Position};
use crate::planner::split::SplitPlan;
use crate::planner::{
    Budget, ClusterLoad, Constrained, Constraints, Context, Placement, Plan, Profiles, Shedder,
};
use crate::protocol::{Action, Answer, Request};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Limits of balancing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The most moves that one round begins; the rest of its plan is dropped. Default: no limit.
    pub moves_per_round_max: usize,
    /// The most moves that this balancer begins within any hour. Default: no limit.
    pub moves_per_hour_max: usize,
    /// The most of these that leave or reach one broker. Default: no limit.
    pub moves_per_broker_hour_max: usize,
    /// The most moves under way at once. Default: 10.
    pub moves_at_once_max: usize,
    /// The most moves under way at once that leave or reach one broker. Default: no limit.
    pub moves_per_broker_max: usize,
    /// How long a moved bundle is not moved again: until its new load shows. Default: 30 min, the
    /// grace period of Apache Pulsar.
    pub cool_down: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            moves_per_round_max: usize::MAX,
            moves_per_hour_max: usize::MAX,
            moves_per_broker_hour_max: usize::MAX,
            moves_at_once_max: 10,
            moves_per_broker_max: usize::MAX,
            cool_down: Duration::from_secs(30 * 60),
        }
    }
}

/// Turns the plans of one shedder into transfers, a few at a time.
#[derive(Debug)]
pub struct Balancer {
    shedder: Box<dyn Shedder>,
    /// A copy of the shedder before its first round.
    fresh: Box<dyn Shedder>,
    placement: Option<Constrained>,
    config: Config,
    /// That of the strategy, or else that of the configuration.
    cool_down: Duration,
    queue: VecDeque<Transfer>,
    under_way: BTreeMap<BundleId, Transfer>,
    /// The last move of each bundle, until it has cooled down.
    moved: BTreeMap<BundleId, Departure>,
    context: Context,
    spending: Spending,
    /// The latest time that a caller has told.
    now: Tick,
    /// When the first round that the strategy remembers began.
    first_round: Option<Tick>,
    /// When the last round began.
    last_round: Option<Tick>,
    /// When each move under way began.
    began: BTreeMap<BundleId, Tick>,
}

/// A planned move, ready to be requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The bundle.
    pub bundle: BundleId,
    /// The version of its row when the move was planned.
    pub expected: Position,
    /// Its owner at that time.
    pub from: BrokerId,
    /// The destination. `None`: the bundle only leaves its owner, and is placed when a client looks
    /// it up.
    pub to: Option<BrokerId>,
}

/// How a planned move ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveReport {
    /// The move.
    pub transfer: Transfer,
    /// The answer: [`Answer::Done`] if the bundle moved.
    pub answer: Answer,
}

impl Transfer {
    /// Returns the request for the protocol.
    #[must_use]
    pub fn request(&self) -> Request {
        Request::Bundle {
            bundle: self.bundle.clone(),
            expected: Some(self.expected),
            action: match self.to.clone() {
                Some(destination) => Action::Transfer { destination },
                None => Action::Unload,
            },
        }
    }

    fn concerns(&self, broker: &BrokerId) -> bool {
        self.from == *broker || self.to.as_ref() == Some(broker)
    }
}

impl Balancer {
    /// Creates a balancer without earlier moves.
    #[must_use]
    pub fn new(shedder: Box<dyn Shedder>, config: Config) -> Self {
        Self {
            fresh: shedder.boxed_clone(),
            cool_down: shedder.cool_down().unwrap_or(config.cool_down),
            shedder,
            placement: None,
            config,
            queue: VecDeque::new(),
            under_way: BTreeMap::new(),
            moved: BTreeMap::new(),
            context: Context::default(),
            spending: Spending::default(),
            now: Tick::ZERO,
            first_round: None,
            last_round: None,
            began: BTreeMap::new(),
        }
    }

    /// Chooses destinations for strategies that leave them open, under the constraints and before
    /// any bundle is unloaded. The placement sees every load and every plan. Default: none; then
    /// such bundles only leave their owner, and are placed when a client looks them up.
    #[must_use]
    pub fn placing(mut self, placement: Box<dyn Placement>) -> Self {
        self.placement = Some(Constrained::new(placement, Constraints::default()));
        self
    }

    /// Takes in the metrics, labels and move costs of all brokers, for the next rounds.
    pub fn observe_profiles(&mut self, profiles: Profiles) {
        self.context.profiles = profiles;
    }

    /// Returns the strategy.
    #[must_use]
    pub fn shedder(&self) -> &dyn Shedder {
        &*self.shedder
    }

    /// Takes in the time, at which the moves that are [due](Self::due) next begin.
    pub(super) fn advance(&mut self, now: Tick) {
        self.now = self.now.max(now);
    }

    /// Brings the context up to date for a round.
    fn renew_context(&mut self, now: Tick, table: &Table, load: &ClusterLoad) {
        self.advance(now);
        let each = self.config.moves_per_broker_hour_max;
        let hourly = Budget {
            moves: self.config.moves_per_hour_max,
            brokers: load.brokers.keys().map(|of| (of.clone(), each)).collect(),
        };
        let context = &mut self.context;
        context.budget = self.spending.left(now, hourly);
        context.budget.moves = context.budget.moves.min(self.config.moves_per_round_max);
        context.elapsed = self.last_round.map(|last| now.since(last));
        context.observed = Some(now.since(self.first_round.unwrap_or(now)));
        context
            .hand_overs
            .retain(|bundle, _| table.get(bundle).is_some());
    }

    /// Plans one round by the reported load, corrected by the current owners of the bundles. Drops
    /// the rest of the previous round, because this plan knows more.
    pub fn round(
        &mut self,
        now: Tick,
        table: &Table,
        load: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        let load = self.correct(now, table, load.clone());
        let plan = self.plan(&load, constraints);
        self.begin(table, &plan);
        plan
    }

    /// The first step of a round: corrects the reported load, which may be older than the table.
    /// Removes bundles that a broker does not own any more or is giving up, and adds the time since
    /// the last move away from each broker.
    pub(super) fn correct(
        &mut self,
        now: Tick,
        table: &Table,
        mut load: ClusterLoad,
    ) -> ClusterLoad {
        self.renew_context(now, table, &load);
        let cool_down = self.cool_down();
        self.moved
            .retain(|_, moved| now.since(moved.at) < cool_down);
        let mut last_gave: BTreeMap<&BrokerId, Tick> = BTreeMap::new();
        for moved in self.moved.values() {
            let last = last_gave.entry(&moved.from).or_insert(moved.at);
            *last = moved.at.max(*last);
        }
        for (broker, reported) in &mut load.brokers {
            let gave = last_gave.get(broker).map(|at| now.since(*at));
            reported.since_unload = gave.map(|ago| ago.saturating_sub(reported.age));
            reported.bundles.retain(|bundle, _| {
                let is_owned = owned(table, broker, bundle).is_some();
                is_owned && !self.under_way.contains_key(bundle)
            });
        }
        load.recently_moved.extend(self.moved.keys().cloned());
        load
    }

    /// The second step: plans, which may take some time and needs no table.
    pub(super) fn plan(&mut self, corrected: &ClusterLoad, constraints: &Constraints) -> Plan {
        let mut plan = self
            .shedder
            .plan_with(corrected, constraints, &self.context);
        self.first_round.get_or_insert(self.now);
        self.last_round = Some(self.now);
        if let Some(placement) = &mut self.placement {
            placement.constrain(constraints.clone());
            placement.observe_profiles(&self.context.profiles);
            placement.observe(corrected);
            plan.place(corrected, placement);
            placement.adopt(&plan);
        }
        plan
    }

    /// The last step: queues the planned moves of bundles that are still where the plan saw them.
    pub(super) fn begin(&mut self, table: &Table, plan: &Plan) {
        let moves = plan.moves.iter();
        let moves = moves.map(|planned| (&planned.bundle, &planned.from, Some(&planned.to)));
        let unloads = plan.unloads.iter();
        let unloads = unloads.map(|planned| (&planned.bundle, &planned.from, None));
        let still_there = moves.chain(unloads).filter_map(|(bundle, from, to)| {
            Some(Transfer {
                bundle: bundle.clone(),
                expected: owned(table, from, bundle)?.version,
                from: from.clone(),
                to: to.cloned(),
            })
        });
        let mut budget = self.context.budget.clone();
        let paid = still_there.filter(|of| budget.spend(&of.from, of.to.as_ref()));
        self.queue = paid.take(self.config.moves_per_round_max).collect();
    }

    /// Drops the planned moves of bundles that will be split.
    pub(super) fn drop_moves_of(&mut self, splits: &SplitPlan) {
        let split: BTreeSet<_> = splits.splits.iter().map(|split| &split.bundle).collect();
        self.queue
            .retain(|transfer| !split.contains(&transfer.bundle));
    }

    /// Plans like the next round, without changing anything. Leaves open destinations open.
    pub(super) fn dry_run(&self, corrected: &ClusterLoad, constraints: &Constraints) -> Plan {
        let mut shedder = self.shedder.boxed_clone();
        shedder.plan_with(corrected, constraints, &self.context)
    }

    /// Replaces the strategy, from the next round on.
    pub fn decide_by(&mut self, shedder: Box<dyn Shedder>) {
        self.fresh = shedder.boxed_clone();
        self.cool_down = shedder.cool_down().unwrap_or(self.config.cool_down);
        self.shedder = shedder;
        self.first_round = None;
    }

    /// Forgets the planned moves and the strategy's memory. Moves under way go on.
    pub(super) fn reset(&mut self) {
        self.queue.clear();
        self.shedder = self.fresh.boxed_clone();
        self.first_round = None;
    }

    /// Drops the planned moves. Moves under way go on.
    pub(super) fn drop_planned(&mut self) {
        self.queue.clear();
    }

    /// Returns the requested moves that have not ended.
    pub fn under_way(&self) -> impl Iterator<Item = &Transfer> {
        self.under_way.values()
    }

    /// Returns the number of planned moves that are not requested yet.
    #[must_use]
    pub fn planned(&self) -> usize {
        self.queue.len()
    }

    /// Returns the moves to request now, in the order of the plan, within the limits for all
    /// brokers and for each one.
    pub fn due(&mut self) -> Vec<Transfer> {
        let mut due = Vec::new();
        let mut waiting = VecDeque::new();
        while self.under_way.len() < self.config.moves_at_once_max
            && let Some(transfer) = self.queue.pop_front()
        {
            let to = transfer.to.as_ref();
            if self.has_room(&transfer.from) && to.is_none_or(|to| self.has_room(to)) {
                self.under_way
                    .insert(transfer.bundle.clone(), transfer.clone());
                self.spending.note(self.now, &transfer.from, to);
                self.began.insert(transfer.bundle.clone(), self.now);
                due.push(transfer);
            } else {
                waiting.push_back(transfer);
            }
        }
        waiting.append(&mut self.queue);
        self.queue = waiting;
        due
    }

    fn has_room(&self, broker: &BrokerId) -> bool {
        let under_way = self.under_way.values();
        let concerned = under_way.filter(|other| other.concerns(broker));
        concerned.count() < self.config.moves_per_broker_max
    }

    /// Returns for how long a moved bundle is not moved again.
    #[must_use]
    pub const fn cool_down(&self) -> Duration {
        self.cool_down
    }

    /// Takes in that a bundle has moved, by a leader or by hand.
    pub(super) fn note_moved(&mut self, bundle: &BundleId, departure: &Departure) {
        let known = self.moved.get(bundle);
        if known.is_none_or(|known| known.at < departure.at) {
            self.moved.insert(bundle.clone(), departure.clone());
        }
    }

    /// Takes in how a move ended.
    pub fn on_answer(
        &mut self,
        now: Tick,
        bundle: &BundleId,
        answer: Answer,
    ) -> Option<MoveReport> {
        let transfer = self.under_way.remove(bundle)?;
        self.advance(now);
        if let (Some(began), Answer::Done { .. }) = (self.began.remove(bundle), &answer) {
            self.context
                .hand_overs
                .insert(bundle.clone(), now.since(began));
        }
        // A move that may have happened counts: the load of the bundle is unsettled either way.
        if !matches!(answer, Answer::Refused(_) | Answer::Conflict { .. }) {
            let from = transfer.from.clone();
            let departure = Departure { from, at: now };
            self.moved.insert(bundle.clone(), departure);
        }
        Some(MoveReport { transfer, answer })
    }

    /// Whether no move is planned or under way.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.under_way.is_empty()
    }
}
