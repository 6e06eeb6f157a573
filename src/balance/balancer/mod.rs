//! Carries out plans, a few moves at a time, and tracks how the moves ended.

mod planning;
mod rollout;
mod slots;
mod windows;

pub(super) use planning::{Planner, Proposal};

use super::config::Config;
use super::hourly_budget::HourlyBudget;
use super::in_flight::{self, InFlight, Projection, holder};
use super::member_history::MemberHistory;
use super::owned;
use super::recent_moves::Departure;
use super::transfer::{MoveReport, Transfer};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::planner::split::SplitPlan;
use crate::planner::{
    Avoided, Budget, ClusterLoad, Constrained, Constraints, Context, Findings, Placement, Plan,
    Profiles, Shedder,
};
use crate::protocol::{self, Answer, Windows};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Turns the plans of one shedder into transfers, a few at a time.
#[derive(Debug)]
pub struct Balancer {
    shedder: Box<dyn Shedder>,
    /// A copy of the shedder before its first round.
    fresh: Box<dyn Shedder>,
    placement: Option<Constrained>,
    pub(super) config: Config,
    /// The strategy's cool-down, or else the configured one.
    cool_down: Duration,
    /// How many times faster than real time the strategy's clock runs.
    pub(super) speedup: u32,
    queue: VecDeque<Transfer>,
    /// Whether the next plan adds to the queue instead of replacing it.
    keeps_queue: bool,
    /// The brokers that the last round could move bundles to.
    destinations: Vec<BrokerId>,
    /// The requests that have no answer yet.
    requested: BTreeMap<BundleId, Transfer>,
    /// The moves in the table when it was last read.
    in_table: BTreeMap<BundleId, InFlight>,
    /// The stalled offers whose withdrawal has no answer yet.
    withdrawing: BTreeSet<BundleId>,
    /// The bundles that fail on every broker in turn. Their load counts for no broker.
    retried: BTreeSet<BundleId>,
    /// The bundles that were being assigned in the last round, and for how many rounds.
    assigning: BTreeMap<BundleId, u32>,
    pub(super) windows: Windows,
    refused: BTreeMap<BundleId, windows::Refused>,
    pub(crate) members: MemberHistory,
    /// As in [`Schedule`](super::Schedule).
    pub(crate) roll_out_pause: Duration,
    /// When the current pause for departing brokers began.
    pub(super) paused_since: Option<Tick>,
    /// When the earliest of this round's limits on new brokers ends.
    pub(super) surge_ends: Option<Tick>,
    /// The brokers that get no bundles in this round, because they are new or keep crashing.
    on_hold: BTreeSet<BrokerId>,
    projection: Projection,
    /// The profiles as reported. The context holds their projection.
    profiles: Profiles,
    findings: Option<Findings>,
    /// The last move of each bundle, until it has cooled down.
    moved: BTreeMap<BundleId, Departure>,
    context: Context,
    hourly_budget: HourlyBudget,
    /// The latest time that a caller has passed in.
    now: Tick,
    /// When the first round that the strategy remembers began.
    first_round: Option<Tick>,
    /// When the last round began.
    last_round: Option<Tick>,
    /// When each move in flight began.
    began: BTreeMap<BundleId, Tick>,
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
            speedup: 1,
            queue: VecDeque::new(),
            keeps_queue: false,
            destinations: Vec::new(),
            requested: BTreeMap::new(),
            in_table: BTreeMap::new(),
            withdrawing: BTreeSet::new(),
            retried: BTreeSet::new(),
            assigning: BTreeMap::new(),
            windows: Windows::new(protocol::Config::default().retry_interval),
            refused: BTreeMap::new(),
            members: MemberHistory::default(),
            roll_out_pause: Duration::ZERO,
            paused_since: None,
            surge_ends: None,
            on_hold: BTreeSet::new(),
            projection: Projection::default(),
            profiles: Profiles::new(),
            findings: None,
            moved: BTreeMap::new(),
            context: Context::default(),
            hourly_budget: HourlyBudget::default(),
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
    #[doc(alias = "with_placement")]
    pub fn placing(mut self, placement: Box<dyn Placement>) -> Self {
        self.placement = Some(Constrained::new(placement, Constraints::default()));
        self
    }

    /// Shortens the cool-down, the pause for deploys and the strategy's memory by a factor.
    pub(super) fn speed_up(&mut self, factor: u32) {
        self.speedup = factor;
        self.cool_down /= factor;
        self.roll_out_pause /= factor;
    }

    /// Records the metrics, labels and move costs of all brokers, for the next rounds.
    pub fn observe_profiles(&mut self, profiles: Profiles) {
        self.profiles = profiles;
    }

    /// Returns the strategy.
    #[must_use]
    pub fn shedder(&self) -> &dyn Shedder {
        &*self.shedder
    }

    /// Returns the findings of the last round.
    pub(crate) const fn findings(&self) -> Option<&Findings> {
        self.findings.as_ref()
    }

    /// Returns the context of the last round.
    pub(super) const fn context(&self) -> &Context {
        &self.context
    }

    /// Records the moves in flight and the avoided brokers. Drops the planned moves to those,
    /// except a probe and those of reference mode. The `retried` bundles count for no broker.
    #[doc(hidden)]
    pub fn track(
        &mut self,
        table: &Table,
        avoided: BTreeMap<BrokerId, Avoided>,
        retried: BTreeSet<BundleId>,
    ) {
        self.windows.follow(self.now, table);
        self.retried = retried;
        self.in_table = in_flight::in_table(table, &avoided, &self.retried);
        if !avoided.is_empty() && !self.shedder.is_reference() {
            let mut probed = BTreeSet::new();
            self.queue.retain(|transfer| {
                let found = transfer
                    .to
                    .as_ref()
                    .and_then(|to| avoided.get_key_value(to));
                found.is_none_or(|(to, avoided)| avoided.is_probe_due() && probed.insert(to))
            });
        }
        self.context.avoided = avoided;
    }

    /// Whether planned moves wait for moves whose end shows only in the table.
    pub(super) fn waits_for_table(&self) -> bool {
        !self.queue.is_empty() && !self.in_table.is_empty()
    }

    /// Records the time, at which the moves that are [due](Self::due) next begin.
    pub(super) fn advance(&mut self, now: Tick) {
        self.now = self.now.max(now);
    }

    /// Brings the context up to date for a round.
    fn update_context(&mut self, now: Tick, table: &Table, load: &ClusterLoad) {
        self.advance(now);
        self.windows.follow(now, table);
        let each = self.config.moves_per_broker_hour_max;
        let hourly = Budget {
            moves: self.config.moves_per_hour_max,
            brokers: load
                .brokers
                .keys()
                .map(|broker| (broker.clone(), each))
                .collect(),
        };
        let context = &mut self.context;
        context.profiles.clone_from(&self.profiles);
        context.budget = self.hourly_budget.left(now, hourly);
        context.budget.moves = context.budget.moves.min(self.config.moves_per_round_max);
        context.equalizes_scores = true;
        let since = |earlier| now.since(earlier).saturating_mul(self.speedup);
        context.elapsed = self.last_round.map(since);
        context.observed = Some(since(self.first_round.unwrap_or(now)));
        context
            .hand_overs
            .retain(|bundle, _| table.get(bundle).is_some());
    }

    /// Plans one round by the reported load, in which each bundle in flight counts for its
    /// destination.
    ///
    /// The new plan replaces the rest of the previous one. But while slow handovers hold that rest
    /// up and the brokers are the same, it stays and counts like the moves in flight: the strategy
    /// then decides as it would if handovers were instant.
    pub fn round(
        &mut self,
        now: Tick,
        table: &Table,
        load: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        self.count_round(table);
        let load = self.correct(now, table, load.clone());
        let plan = self.plan(&load, constraints);
        self.begin(table, &plan);
        plan
    }

    /// Ages what is measured in rounds. A dry run does not count.
    pub(super) fn count_round(&mut self, table: &Table) {
        let assigned = table
            .in_flight()
            .filter(|(_, row)| row.record.holder().is_none());
        let rounds = |bundle| {
            self.assigning
                .get(bundle)
                .map_or(1, |n| n.saturating_add(1))
        };
        self.assigning = assigned
            .map(|(bundle, _)| (bundle.clone(), rounds(bundle)))
            .collect();
    }

    /// The first step of a round: corrects the reported load, which may be older than the table.
    /// Counts moving bundles for their destinations, removes those that a broker does not hold any
    /// more, and adds the time since the last move away from each broker.
    pub(super) fn correct(
        &mut self,
        now: Tick,
        table: &Table,
        mut load: ClusterLoad,
    ) -> ClusterLoad {
        self.update_context(now, table, &load);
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
            reported.since_unload = gave.map(|ago| {
                ago.saturating_sub(reported.age)
                    .saturating_mul(self.speedup)
            });
        }
        load.recently_moved.extend(self.moved.keys().cloned());
        self.in_table = in_flight::in_table(table, &self.context.avoided, &self.retried);
        if self.shedder.is_reference() {
            self.keeps_queue = false;
            for (broker, reported) in &mut load.brokers {
                reported.bundles.retain(|bundle, _| {
                    owned(table, broker, bundle).is_some() && !self.requested.contains_key(bundle)
                });
            }
        } else {
            self.project(now, table, &mut load);
            load.recently_moved.extend(self.refused_bundles(table));
            self.context.barred = self.barred(table);
            self.limit_destinations(now, &load);
        }
        load
    }

    /// Lists each bundle with the broker that will have it. Those that are changing must stay.
    fn project(&mut self, now: Tick, table: &Table, load: &mut ClusterLoad) {
        // Slow moves can outlast a round. The rest of their plan stays queued, unless the brokers
        // that it was made for have changed.
        self.keeps_queue = self.in_table.values().any(|moving| moving.is_expected)
            && !self.shedder.ignores_load()
            && self.usable(load).eq(&self.destinations);

        // A move counts for its destination from the moment it is queued. Otherwise the next plan
        // would correct the same imbalance again.
        let queued = self.queue.iter().filter(|_| self.keeps_queue);
        let asked = queued.chain(self.requested.values());
        let asked = asked.filter(|transfer| transfer.is_current(table));
        let asked = asked.filter_map(|transfer| Some((&transfer.bundle, transfer.to.as_ref()?)));
        let in_table = self
            .in_table
            .iter()
            .filter(|(_, moving)| moving.is_expected);
        let in_table = in_table.map(|(bundle, moving)| (bundle, &moving.to));
        let moving: BTreeMap<_, _> = asked.chain(in_table).collect();
        // A new leader has not seen the moves that the reports do not reflect yet.
        if self.first_round.is_none() {
            self.projection.adopt(table, load);
        }
        self.projection
            .apply(now, table, &moving, load, &mut self.context.profiles);
        for (broker, reported) in &mut load.brokers {
            reported.bundles.retain(|bundle, _| {
                let is_moving = moving.contains_key(bundle);
                let is_asked = is_moving || self.requested.contains_key(bundle);
                if !is_asked && owned(table, broker, bundle).is_some() {
                    return true;
                }
                // A bundle that is changing still loads its broker, but must not be moved again.
                // Any other one is left over in an outdated report.
                let counts = is_moving || holder(table, bundle) == Some(broker);
                if counts {
                    load.recently_moved.insert(bundle.clone());
                }
                counts
            });
        }
    }

    /// Returns the brokers that report their load and are not avoided.
    fn usable<'a>(&'a self, load: &'a ClusterLoad) -> impl Iterator<Item = &'a BrokerId> {
        let brokers = load.brokers.keys();
        brokers.filter(|broker| !self.context.avoided.contains_key(*broker))
    }

    /// The last step: queues the planned moves of bundles that are still where the plan saw them.
    #[doc(hidden)]
    pub fn begin(&mut self, table: &Table, plan: &Plan) {
        let still_there = plan.departures().filter_map(|(bundle, from, to)| {
            Some(Transfer {
                bundle: bundle.clone(),
                expected: owned(table, from, bundle)?.version,
                from: from.clone(),
                to: to.cloned(),
            })
        });
        // The new moves go first, because they respond to the current load.
        let kept = std::mem::take(&mut self.queue).into_iter();
        let kept = kept.filter(|transfer| self.keeps_queue && transfer.is_current(table));
        let mut seen = BTreeSet::new();
        let all = still_there.chain(kept);
        let all = all.filter(|transfer| seen.insert(transfer.bundle.clone()));
        let mut budget = self.context.budget.clone();
        let paid = all.filter(|transfer| budget.spend(&transfer.from, transfer.to.as_ref()));
        // Each destination gets its first move early, so one that hangs cannot take all slots.
        let mut started = BTreeSet::new();
        let (mut first, mut rest): (VecDeque<_>, _) = paid
            .take(self.config.moves_per_round_max)
            .partition(|transfer| started.insert(transfer.to.clone()));
        first.append(&mut rest);
        self.queue = first;
    }

    /// Drops the planned moves of bundles that will be split.
    pub(super) fn drop_planned_moves_of(&mut self, splits: &SplitPlan) {
        let split: BTreeSet<_> = splits.splits.iter().map(|split| &split.bundle).collect();
        self.queue
            .retain(|transfer| !split.contains(&transfer.bundle));
    }

    /// Replaces the strategy, from the next round on.
    #[doc(alias = "set_shedder")]
    pub fn decide_by(&mut self, shedder: Box<dyn Shedder>) {
        self.fresh = shedder.boxed_clone();
        self.cool_down = shedder.cool_down().unwrap_or(self.config.cool_down);
        self.shedder = shedder;
        self.first_round = None;
    }

    /// Forgets the planned moves and the strategy's memory. Moves in flight continue.
    pub(crate) fn reset(&mut self) {
        self.queue.clear();
        self.projection = Projection::default();
        self.shedder = self.fresh.boxed_clone();
        self.first_round = None;
    }

    /// Drops the planned moves. Moves in flight continue.
    pub(crate) fn drop_planned(&mut self) {
        self.queue.clear();
    }

    /// Returns the requested moves that have not ended.
    #[doc(alias = "in_flight")]
    pub fn under_way(&self) -> impl Iterator<Item = &Transfer> {
        self.requested.values()
    }

    /// Returns the number of planned moves that are not requested yet.
    #[must_use]
    pub fn planned(&self) -> usize {
        self.queue.len()
    }

    /// Returns the cool-down: the minimum time between two moves of a bundle.
    #[must_use]
    pub const fn cool_down(&self) -> Duration {
        self.cool_down
    }

    /// Records that a bundle has moved, by a leader or manually.
    pub(super) fn note_moved(&mut self, bundle: &BundleId, departure: &Departure) {
        let known = self.moved.get(bundle);
        if known.is_none_or(|known| known.at < departure.at) {
            self.moved.insert(bundle.clone(), departure.clone());
        }
    }

    /// Forgets an answered request. Returns it, unless it was a withdrawal.
    #[doc(hidden)]
    pub fn end(&mut self, bundle: &BundleId) -> Option<Transfer> {
        if self.withdrawing.remove(bundle) {
            return None;
        }
        self.requested.remove(bundle)
    }

    /// Records how a move ended.
    pub fn on_answer(
        &mut self,
        now: Tick,
        bundle: &BundleId,
        answer: Answer,
    ) -> Option<MoveReport> {
        // The next round plans again. Until then the same withdrawal would be refused in a loop.
        if self.withdrawing.contains(bundle) && matches!(answer, Answer::Refused(_)) {
            self.queue.clear();
        }
        let transfer = self.end(bundle)?;
        self.advance(now);
        if !matches!(answer, Answer::TimedOut { .. } | Answer::Unknown { .. }) {
            self.in_table.remove(bundle);
        }
        let answer = answer.ignoring_releases();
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

    /// Whether no move is planned or in flight.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.requested.is_empty()
    }
}
