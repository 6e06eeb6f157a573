//! Carries out plans, a few moves at a time, and tracks how the moves ended.

mod avoidance;
mod cool_down;
mod correction;
mod moves;
mod planning;
mod queue;
mod rollout;
mod routes;
mod slots;

pub(super) use planning::{Planner, Proposal};

use super::cluster_view::Failures;
use super::config::Config;
use super::hourly_budget::HourlyBudget;
use super::in_flight::Projection;
use super::recent_moves::Departure;
use super::transfer::{MoveReport, Transfer};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::planner::split::SplitPlan;
use crate::planner::{
    Avoided, ClusterLoad, Constrained, Constraints, Context, Findings, Placement, Plan, Profiles,
    Shedder, Stall,
};
use crate::protocol::{Answer, MemberHistory};
use crate::table::Table;
use avoidance::Avoidance;
use cool_down::CoolDown;
use moves::{Moves, Requested};
use planning::Planning;
use queue::Queue;
use rollout::Rollout;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Turns the plans of one shedder into transfers, a few at a time.
#[derive(Debug)]
pub struct Balancer {
    pub(super) config: Config,
    /// How many times faster than real time the strategy's clock runs.
    pub(super) speedup: u32,
    /// The latest time that a caller has passed in.
    now: Tick,
    planning: Planning,
    queue: Queue,
    moves: Moves,
    pub(super) cool_down: CoolDown,
    avoidance: Avoidance,
    pub(super) rollout: Rollout,
    hourly_budget: HourlyBudget,
    projection: Projection,
    /// The profiles as the brokers reported them. `context` has a copy that is corrected for the
    /// moves in flight.
    profiles: Profiles,
    context: Context,
}

impl Balancer {
    /// Creates a balancer without earlier moves.
    #[must_use]
    pub fn new(shedder: Box<dyn Shedder>, config: Config) -> Self {
        let mut cool_down = CoolDown::default();
        cool_down.configure(&*shedder, &config);
        Self {
            config,
            speedup: 1,
            now: Tick::ZERO,
            planning: Planning::new(shedder),
            queue: Queue::default(),
            moves: Moves::default(),
            cool_down,
            avoidance: Avoidance::default(),
            rollout: Rollout::default(),
            hourly_budget: HourlyBudget::default(),
            projection: Projection::default(),
            profiles: Profiles::new(),
            context: Context::default(),
        }
    }

    /// Sets the placement that chooses destinations for strategies that leave them open. It chooses
    /// under the constraints, before any bundle is unloaded, and sees every load and every plan.
    /// Default: none; then such bundles only leave their owner, and are placed when a client looks
    /// them up.
    #[must_use]
    #[doc(alias = "with_placement")]
    pub fn placing(mut self, placement: Box<dyn Placement>) -> Self {
        self.planning.placement = Some(Constrained::new(placement, Constraints::default()));
        self
    }

    /// Shortens the cool-down, the pause for deploys and the strategy's memory by a factor.
    pub(super) fn speed_up(&mut self, factor: u32) {
        self.speedup = factor;
        self.cool_down.duration /= factor;
        self.rollout.pause /= factor;
    }

    /// Records the metrics, labels and move costs of all brokers, for the next rounds.
    pub fn observe_profiles(&mut self, profiles: Profiles) {
        self.profiles = profiles;
    }

    /// Returns the strategy.
    #[must_use]
    pub fn shedder(&self) -> &dyn Shedder {
        &*self.planning.shedder
    }

    /// Returns the findings of the last round.
    pub(crate) const fn findings(&self) -> Option<&Findings> {
        self.planning.findings.as_ref()
    }

    /// Returns the strategy's input from the last round other than the load, such as the brokers'
    /// profiles and the budget of moves.
    pub(super) const fn context(&self) -> &Context {
        &self.context
    }

    /// Records the moves in flight, and the brokers to avoid because their hooks fail or hang.
    /// Drops the planned moves to those brokers, unless a move is a probe (a trial of whether the
    /// broker works again) or the strategy is in reference mode.
    ///
    /// `retried` lists the bundles that have not been served since an attempt to open them failed.
    /// Their load is not added to any destination.
    #[doc(hidden)]
    pub fn track(
        &mut self,
        table: &Table,
        avoided: BTreeMap<BrokerId, Avoided>,
        retried: BTreeSet<BundleId>,
    ) {
        let failures = Failures {
            avoided,
            retried: retried.into(),
            ..Failures::default()
        };
        self.track_failures(table, failures);
        self.follow_table(self.now, table);
    }

    /// Records the moves in flight and the given failures. Drops planned moves as
    /// [`track`](Self::track) does.
    pub(super) fn track_failures(&mut self, table: &Table, failures: Failures) {
        if !self.shedder().is_reference() {
            self.queue.drop_avoided(&failures.avoided);
        }
        self.context.avoided.clone_from(&failures.avoided);
        self.avoidance.failures = failures;
        self.read_moves(table);
    }

    /// Derives the backoff of failing brokers from the table, for a caller that has no protocol.
    pub(super) fn follow_table(&mut self, now: Tick, table: &Table) {
        self.avoidance.follow_table(now, table);
    }

    fn read_moves(&mut self, table: &Table) {
        self.moves.read_table(table, &self.avoidance.failures);
        for (bundle, moving) in &self.moves.in_table {
            self.avoidance.await_probe(bundle, &moving.to);
        }
    }

    /// Returns when balancing resumes after a broker has left, or `None` if it is not paused. A
    /// strategy that balances by count resumes by `settled` at the latest, unless the departure
    /// looks like part of a rolling restart or a deploy.
    pub(super) fn paused_until(
        &mut self,
        now: Tick,
        history: &MemberHistory,
        settled: Tick,
    ) -> Option<Tick> {
        let shedder = &*self.planning.shedder;
        self.rollout.paused_until(now, history, shedder, settled)
    }

    /// Returns whether the balancer must poll the table: either planned moves are queued behind
    /// moves in flight, or a moved bundle is still unserved after its command has ended.
    pub(super) fn waits_for_table(&self) -> bool {
        !self.queue.transfers.is_empty() && !self.moves.in_table.is_empty()
            || self.moves.stranded().next().is_some()
    }

    /// Describes the unserved bundles that keep further moves from starting. Returns `None` if they
    /// exhaust no limit.
    pub(super) fn blockage(&self) -> Option<String> {
        self.moves.blockage(&self.config)
    }

    /// Advances the balancer's clock, which gives the next [due](Self::due) moves their start time.
    pub(super) fn advance(&mut self, now: Tick) {
        self.now = self.now.max(now);
    }

    /// Plans one round from the reported load. The load of each bundle in flight is attributed to
    /// its destination.
    ///
    /// The new plan normally replaces the unstarted moves of the previous plan. Those moves are
    /// kept if slow handovers are delaying them and the set of brokers has not changed. They are
    /// then treated like moves in flight, so that the strategy decides as it would if handovers
    /// were instant.
    pub fn round(
        &mut self,
        now: Tick,
        table: &Table,
        load: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        self.count_round(table);
        self.follow_table(now, table);
        let load = self.correct(now, table, &MemberHistory::default(), load.clone());
        let plan = self.plan(&load, constraints);
        self.begin(table, &plan);
        plan
    }

    /// Increments the number of rounds that each bundle has spent waiting for its assignment to be
    /// confirmed, which shows whether it is stuck. A dry run must not call this.
    pub(super) fn count_round(&mut self, table: &Table) {
        self.moves.count_round(table);
    }

    /// Queues the planned moves of the bundles that are still where the plan saw them. This is the
    /// last step of a round.
    #[doc(hidden)]
    pub fn begin(&mut self, table: &Table, plan: &Plan) {
        let mut budget = self.context.budget.clone();
        budget.moves = budget.moves.min(self.config.moves_per_round_max);
        self.queue.fill(table, plan, budget);
    }

    /// Returns the moves to request now, within the limits for all brokers and for each one: the
    /// first move to each destination, then the others in the order of the plan.
    ///
    /// A transfer to the bundle's own owner withdraws a stalled offer that holds up other moves.
    pub fn due(&mut self) -> Vec<Transfer> {
        if self.queue.transfers.is_empty() {
            return Vec::new();
        }
        self.limit_to_trial();
        // The next round plans a refused move again if its window has opened by then.
        let is_reference = self.shedder().is_reference();
        let admit = |transfer: &Transfer| is_reference || self.avoidance.admit(transfer);
        let queue = &mut self.queue.transfers;
        let mut due = self.moves.start(self.now, queue, &self.config, admit);
        for Transfer { from, to, .. } in &due {
            self.hourly_budget.note(self.now, from, to.as_ref());
        }

        // A probe is not worth the withdrawal of another offer.
        let is_avoided = |to: &BrokerId| self.context.avoided.contains_key(to);
        let is_worthwhile = |transfer: &Transfer| !transfer.to.iter().any(is_avoided);
        due.extend(
            self.moves
                .withdraw_stalled(queue, is_worthwhile, &self.config),
        );
        due
    }

    /// Returns a function that admits moves from outside the plan, within the limits on concurrent
    /// moves.
    pub(super) fn admission(&mut self) -> impl FnMut(&Transfer) -> bool {
        let mut slots = None;
        move |transfer| {
            let slots = slots.get_or_insert_with(|| self.moves.slots());
            let is_admitted = slots.admit(transfer, &self.config);
            if is_admitted {
                self.moves.follow(transfer);
            }
            is_admitted
        }
    }

    /// Allows only one move at a time while a broker's `prepare` is presumed hung and no broker has
    /// completed one yet. `prepare` might be equally slow on all brokers, in which case a plan that
    /// excludes this broker would be wrong.
    fn limit_to_trial(&mut self) {
        let mut avoided = self.context.avoided.values();
        if avoided.any(|broker| broker.stall == Some(Stall::Unmeasured))
            && !self.shedder().is_reference()
        {
            self.queue
                .transfers
                .truncate(usize::from(self.moves.is_blocked()));
        }
    }

    /// Drops the planned moves of bundles that will be split.
    pub(super) fn drop_planned_moves_of(&mut self, splits: &SplitPlan) {
        let split: BTreeSet<_> = splits.splits.iter().map(|split| &split.bundle).collect();
        self.queue
            .transfers
            .retain(|transfer| !split.contains(&transfer.bundle));
    }

    /// Replaces the strategy, from the next round on.
    #[doc(alias = "set_shedder")]
    pub fn decide_by(&mut self, shedder: Box<dyn Shedder>) {
        self.cool_down.configure(&*shedder, &self.config);
        self.planning.replace(shedder);
    }

    /// Forgets the planned moves and the strategy's memory. Moves in flight continue.
    pub(super) fn reset(&mut self) {
        self.queue.transfers.clear();
        self.projection = Projection::default();
        self.planning.reset();
    }

    /// Drops the planned moves. Moves in flight continue.
    pub(super) fn drop_planned(&mut self) {
        self.queue.transfers.clear();
    }

    /// Returns the requested moves that have not ended.
    #[doc(alias = "in_flight")]
    pub fn under_way(&self) -> impl Iterator<Item = &Transfer> {
        self.moves.transfers()
    }

    /// Returns the number of planned moves that are not requested yet.
    #[must_use]
    pub fn planned(&self) -> usize {
        self.queue.transfers.len()
    }

    /// Returns the cool-down: the minimum time between two moves of a bundle.
    #[must_use]
    pub const fn cool_down(&self) -> Duration {
        self.cool_down.duration
    }

    /// Forgets the request for a bundle once it is answered, and returns its transfer. Returns
    /// `None` if there was no request, or if it withdrew an offer.
    #[doc(hidden)]
    pub fn end(&mut self, bundle: &BundleId) -> Option<Transfer> {
        self.moves.end(bundle).map(|request| request.transfer)
    }

    /// Records how the move of a bundle ended, and returns its report. Returns `None` if the
    /// balancer requested no such move, or only withdrew an offer.
    pub fn on_answer(
        &mut self,
        now: Tick,
        bundle: &BundleId,
        answer: Answer,
    ) -> Option<MoveReport> {
        // The next round plans again. Until then the same withdrawal would be refused in a loop.
        if self.moves.is_withdrawing(bundle) && matches!(answer, Answer::Refused(_)) {
            self.queue.transfers.clear();
        }
        let Requested {
            transfer,
            at: began,
        } = self.moves.end(bundle)?;
        self.advance(now);
        if !matches!(answer, Answer::TimedOut { .. } | Answer::Unknown { .. }) {
            self.moves.in_table.remove(bundle);
        }
        let answer = answer.ignoring_releases();
        match answer {
            // The next lookup may still fail to open an unloaded bundle.
            Answer::Done { .. } if transfer.to.is_none() => self.moves.follow(&transfer),
            Answer::Done { .. } | Answer::Refused(_) => self.moves.interruptions.forget(bundle),
            _ => {}
        }
        if matches!(answer, Answer::Done { .. }) {
            self.context
                .hand_overs
                .insert(bundle.clone(), now.since(began));
        }
        // A move that may have happened counts: the load of the bundle is unsettled either way.
        if !matches!(answer, Answer::Refused(_) | Answer::Conflict { .. }) {
            let from = transfer.from.clone();
            let departure = Departure { from, at: now };
            self.cool_down.record(bundle, &departure);
        }
        Some(MoveReport { transfer, answer })
    }

    /// Whether no move is planned or in flight.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.queue.transfers.is_empty() && self.moves.requested.is_empty()
    }
}
