//! The leader's loop: starts rounds, plans them, and returns their commands.

mod arrivals;
mod conversions;
mod jobs;
#[cfg(feature = "sim")]
mod simulated;
mod stages;
mod view;

#[cfg(feature = "sim")]
pub(crate) use stages::PlannedRound;

use super::balancer::Balancer;
use super::cluster_view::ClusterView;
use super::command::BalanceCommand;
use super::config::{Schedule, Switch};
use super::load_store::Reported;
use super::merger::{MergeConfig, MergeStep, Merger};
use super::recent_moves::RecentMoves;
use super::recent_reports::RecentReports;
use super::round::{LoadView, Round};
use super::splitter::{SplitReport, Splitter};
use super::transfer::{MoveReport, Transfer};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Epoch};
use crate::planner::split::Topics;
use crate::planner::{Constraints, Findings, Plan, Profiles, Shedder};
use crate::protocol::signals::is_balancing_off;
use crate::protocol::{Answer, Protocol};
use crate::table::Table;
use arrivals::EarlierRounds;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long balancing by count waits after a change of members, so that brokers that start together
/// are filled by one plan.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// How often the leader polls for changes that no response reports.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The source from which a balancing round reads the protocol and the load reports.
pub trait RoundInput {
    /// Calls `read` with the protocol. An implementation may lock the protocol for that time:
    /// `read` is short and never makes a plan.
    fn read<T>(&self, read: impl FnOnce(&Protocol) -> T) -> T;

    /// Returns the newest load report of each broker.
    fn reports(&self) -> Vec<Reported>;

    /// Returns the profiles (metrics and labels) that came with the [reports](Self::reports).
    /// Default: returns none.
    fn profiles(&self) -> Profiles {
        Profiles::new()
    }

    /// Passes the moves of earlier leaders to [`LeaderBalancer::note_moved`]. Default: does
    /// nothing.
    fn note_moved(&self, balancer: &mut LeaderBalancer) {
        let _ = balancer;
    }
}

/// The leader's loop as a state machine: while this broker leads and the switch is on, it plans a
/// round whenever one is due, and returns its moves a few at a time.
///
/// A channel [runs](crate::channel::Builder::balance) it. To run it yourself, call
/// [`run`](Self::run) periodically, submit what [`due`](Self::due) returns, and pass the answers to
/// [`on_answer`](Self::on_answer).
///
/// # Examples
///
/// ```
/// use deedbook::balance::{LeaderBalancer, Switch};
/// use deedbook::clock::Tick;
/// use deedbook::ids::Epoch;
/// use deedbook::planner::Strategy;
///
/// let mut balancer = LeaderBalancer::from(Strategy::Avg);
/// balancer.lead(Tick::ZERO, Some(Epoch::new(1)));
/// assert!(balancer.is_due(Tick::ZERO));
///
/// balancer.switch(Switch::Off);
/// assert_eq!(balancer.next_wake(), None);
/// ```
#[derive(Debug)]
pub struct LeaderBalancer {
    balancer: Balancer,
    splitter: Option<Splitter>,
    merger: Option<Merger>,
    scope: jobs::BalancedBundles,
    schedule: Schedule,
    tracked: Option<MemberPoll>,
    /// When the loop last saw a change in the brokers that can take bundles.
    changed_at: Tick,
    switch: Switch,
    /// The epoch in which this broker leads.
    epoch: Option<Epoch>,
    next: Tick,
    last: Option<Round>,
    /// What the brokers held in the last rounds of this term, or `None` before the first round.
    earlier_rounds: Option<EarlierRounds>,
    pub(crate) reports: RecentReports<MoveReport>,
    /// The number of ended moves, by outcome.
    moves: BTreeMap<&'static str, u64>,
    pub(crate) split_reports: RecentReports<SplitReport>,
}

/// The brokers that were eligible for bundles at the last poll.
#[derive(Debug)]
struct MemberPoll {
    usable: Vec<BrokerId>,
    at: Tick,
}

impl LeaderBalancer {
    /// Creates the loop, switched on.
    #[must_use]
    pub fn new(mut balancer: Balancer, schedule: Schedule) -> Self {
        balancer.rollout.pause = schedule.roll_out_pause;
        Self {
            balancer,
            splitter: None,
            merger: None,
            scope: jobs::BalancedBundles::Cluster,
            schedule,
            tracked: None,
            changed_at: Tick::ZERO,
            switch: Switch::On,
            epoch: None,
            next: Tick::ZERO,
            last: None,
            earlier_rounds: None,
            reports: RecentReports::default(),
            moves: BTreeMap::new(),
            split_reports: RecentReports::default(),
        }
    }

    /// Makes the leader split bundles that stay too big, in its balancing rounds. Default: splits
    /// nothing.
    ///
    /// The leader limits the splits of a round over all brokers. But it does not know individual
    /// topics, so it cuts in the middle or at configured positions; owners that [split their own
    /// bundles](crate::channel::Builder::split) can cut between topics.
    #[must_use]
    pub fn splitting(mut self, splitter: Splitter) -> Self {
        self.splitter = Some(splitter.beside(self.shedder()));
        self
    }

    /// Makes the leader merge adjacent bundles that have long been small, in its balancing rounds.
    /// Default: merges nothing.
    #[must_use]
    pub fn merging(mut self, config: MergeConfig) -> Self {
        self.merger = Some(Merger::new(config));
        self
    }

    /// Divides the loop's intervals, pauses and cool-down by `factor`, which must not be 0.
    pub(crate) fn speed_up(&mut self, factor: u32) {
        self.schedule.interval /= factor;
        self.schedule.report_ttl /= factor;
        self.schedule.roll_out_pause /= factor;
        self.balancer.speed_up(factor);
        if let Some(merger) = &mut self.merger {
            merger.speed_up(factor);
        }
    }

    /// Runs the loop once: checks who leads, and plans a round if one is due. Returns the planned
    /// round. Plans none while operators have [switched balancing off](is_balancing_off), and drops
    /// the plan if they do that meanwhile, or if this broker stops leading.
    ///
    /// Then [`due`](Self::due) returns the commands to submit.
    pub fn run(&mut self, now: Tick, input: &impl RoundInput) -> Option<&Round> {
        let planned = self.prepare(now, input)?.plan();
        input.read(|protocol| self.finish(now, protocol, planned).map(drop))?;
        self.last.as_ref()
    }

    /// Records who leads, which moves are in flight, and which brokers can take bundles. Returns
    /// `true` if the strategy balances by count and those brokers have changed, so that its plan is
    /// outdated.
    pub(crate) fn track(&mut self, now: Tick, protocol: &Protocol) -> bool {
        self.track_cluster(now, &self.cluster_view(now, protocol))
    }

    fn cluster_view<'a>(&self, now: Tick, protocol: &'a Protocol) -> ClusterView<'a> {
        ClusterView::of(now, protocol, self.scope.term(now, protocol))
    }

    /// Does the work of [`track`](Self::track) on a [`ClusterView`], which need not come from a
    /// protocol.
    pub(crate) fn track_cluster(&mut self, now: Tick, cluster: &ClusterView<'_>) -> bool {
        self.lead(now, cluster.term);
        if self.epoch.is_none() {
            return false;
        }
        if is_balancing_off(cluster.table) {
            self.drop_planned();
        }
        let mut usable = cluster.brokers.clone();
        usable.retain(|broker| {
            !cluster.failures.avoided.contains_key(broker)
                && cluster.history.window(broker).is_open(now)
        });
        let has_changed = self
            .tracked
            .as_ref()
            .is_some_and(|tracked| tracked.usable != usable);
        let is_outdated = has_changed && self.shedder().ignores_load();
        if is_outdated {
            self.balancer.drop_planned();
            self.next = now.after(SETTLE_TIME.min(self.schedule.interval));
        }
        if has_changed || self.tracked.is_none() {
            self.changed_at = now;
        }
        self.tracked = Some(MemberPoll { usable, at: now });
        self.balancer
            .track_failures(cluster.table, cluster.failures.clone());
        is_outdated
    }

    /// Drops the moves and merges that have not started.
    fn drop_planned(&mut self) {
        self.balancer.drop_planned();
        if let Some(merger) = &mut self.merger {
            merger.drop_planned();
        }
    }

    /// Returns the plan that a round would make now, without starting any move or changing the
    /// strategy's state.
    #[must_use]
    pub fn dry_run(&mut self, now: Tick, input: &impl RoundInput) -> Plan {
        self.prepare_dry_run(now, input)()
    }

    /// Returns the strategy.
    #[must_use]
    pub fn shedder(&self) -> &dyn Shedder {
        self.balancer.shedder()
    }

    /// Returns the findings of the last round.
    pub(crate) const fn findings(&self) -> Option<&Findings> {
        self.balancer.findings()
    }

    /// Records whether this broker leads. Pass its epoch if it is the acting leader, and `None`
    /// otherwise. A new leader plans at once, and keeps no plan or strategy state from its earlier
    /// terms.
    pub fn lead(&mut self, now: Tick, epoch: Option<Epoch>) {
        self.balancer.advance(now);
        if self.epoch != epoch {
            self.balancer.reset();
            if let Some(splitter) = &mut self.splitter {
                splitter.reset();
            }
            if let Some(merger) = &mut self.merger {
                merger.reset();
            }
            self.balancer.rollout.paused_since = None;
            self.tracked = None;
            self.earlier_rounds = None;
            self.epoch = epoch;
            self.next = now;
        }
    }

    /// Returns the schedule, which says how often the leader balances and how old a report may be.
    #[must_use]
    pub const fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    /// Returns the cool-down: the minimum time between two moves of a bundle.
    #[must_use]
    pub const fn cool_down(&self) -> Duration {
        self.balancer.cool_down()
    }

    /// Records which bundles have moved, by earlier leaders or manually. They do not move again
    /// until they have cooled down.
    #[doc(alias = "record_moves")]
    pub fn note_moved(&mut self, recent: &RecentMoves) {
        for (bundle, departure) in recent.moved() {
            self.balancer.cool_down.record(bundle, departure);
        }
    }

    /// Returns the bundles that were in their cool-down in the last round.
    pub(crate) fn cooling_down(&self) -> impl Iterator<Item = &BundleId> {
        self.balancer.cool_down.bundles()
    }

    /// Turns balancing on or off, or pauses it.
    pub fn switch(&mut self, switch: Switch) {
        self.switch = switch;
        if switch == Switch::Off {
            self.drop_planned();
        }
        if let Some(splitter) = &mut self.splitter {
            splitter.switch(switch);
        }
    }

    /// Returns whether balancing is on, off or paused, as set by [`switch`](Self::switch).
    #[must_use]
    pub const fn switched(&self) -> Switch {
        self.switch
    }

    /// Returns when to call [`run`](Self::run) next: when a round is due, or earlier if the loop
    /// must poll the members or the moves in flight. Returns `None` unless this broker leads and
    /// the switch is on.
    #[must_use]
    pub fn next_wake(&self) -> Option<Tick> {
        let watches = self.shedder().ignores_load() || self.balancer.waits_for_table();
        let tracked = self.tracked.as_ref().filter(|_| watches);
        let poll = tracked.map_or(self.next, |last| last.at.after(POLL_INTERVAL));
        self.is_active().then_some(self.next.min(poll))
    }

    /// Whether a round is due.
    #[must_use]
    pub fn is_due(&self, now: Tick) -> bool {
        self.is_active() && self.next <= now
    }

    fn is_active(&self) -> bool {
        self.switch == Switch::On && self.epoch.is_some()
    }

    /// Plans a round under the given constraints, from the view that [`look`](Self::look) has
    /// returned. This takes some time for large clusters, and needs no table.
    #[must_use]
    pub fn plan(&mut self, view: &LoadView, constraints: &Constraints) -> Plan {
        self.balancer.plan(&view.load, constraints)
    }

    /// Returns the plan for a view, without changing the strategy's state. Destinations that the
    /// strategy leaves to placement are not chosen.
    #[doc(hidden)]
    #[must_use]
    #[doc(alias = "preview")]
    pub fn rehearse(&self, view: &LoadView, constraints: &Constraints) -> Plan {
        self.balancer.planner().plan(&view.load, constraints).plan
    }

    /// Queues the moves that [`plan`](Self::plan) has returned for a round that began at `now`, and
    /// schedules the next round. Does nothing unless this broker leads.
    pub fn begin(&mut self, now: Tick, table: &Table, view: LoadView, plan: Plan) {
        let Some(epoch) = self.epoch else { return };
        let earlier = self.earlier_rounds.take();
        self.earlier_rounds = Some(EarlierRounds::with_round(earlier, table));
        let splitter = self.splitter.as_mut();
        let profiles = &self.balancer.context().profiles;
        let splits = splitter.map(|one| one.round_with(table, view.load, profiles, Topics::new()));
        let splits = splits.unwrap_or_default();
        self.balancer.begin(table, &plan);
        self.balancer.drop_planned_moves_of(&splits);
        self.next = now.after(self.schedule.interval);
        // Other strategies count rounds, so their rounds keep the interval.
        if let Some(end) = self.balancer.rollout.surge_ends
            && self.shedder().ignores_load()
        {
            self.next = self.next.min(end);
        }
        self.last = Some(Round {
            began: now,
            epoch,
            stale: view.stale,
            leaving: view.leaving,
            plan,
            splits,
        });
    }

    /// Returns the commands to submit now: splits, and moves of other bundles.
    pub fn due(&mut self) -> Vec<BalanceCommand> {
        if !self.is_active() {
            return Vec::new();
        }
        let splitter = self.splitter.as_mut();
        let splits = splitter.map_or_else(Vec::new, Splitter::due);
        let mut due: Vec<_> = splits.into_iter().map(BalanceCommand::Split).collect();
        due.extend(self.balancer.due().into_iter().map(BalanceCommand::Move));
        due
    }

    /// Returns the commands to submit now so that small bundles are [merged](Self::merging). The
    /// balancer does not need their answers. Call this after [`due`](Self::due), so that the moves
    /// for merges use only what is left of the limits on concurrent moves.
    pub fn due_merges(&mut self) -> Vec<MergeStep> {
        let is_active = self.is_active();
        let merger = self.merger.as_mut().filter(|_| is_active);
        merger.map_or_else(Vec::new, |merger| merger.due(self.balancer.admission()))
    }

    /// Records how a move or a split ended.
    pub fn on_answer(&mut self, now: Tick, bundle: &BundleId, answer: Answer) {
        let splitter = self.splitter.as_mut();
        if let Some(report) = splitter.and_then(|one| one.on_answer(bundle, answer.clone())) {
            self.split_reports.push(report, self.schedule.reports_kept);
        } else if let Some(report) = self.balancer.on_answer(now, bundle, answer) {
            *self.moves.entry(report.answer.outcome()).or_default() += 1;
            self.reports.push(report, self.schedule.reports_kept);
        }
    }

    /// Describes the unserved bundles that keep further moves from starting. Returns `None` if they
    /// exhaust no limit, or if this broker is not balancing.
    pub(crate) fn blockage(&self) -> Option<String> {
        self.balancer.blockage().filter(|_| self.is_active())
    }

    /// Returns the last planned round.
    #[must_use]
    pub const fn last(&self) -> Option<&Round> {
        self.last.as_ref()
    }

    /// Returns how the moves ended, oldest first; keeps only the newest reports.
    pub fn reports(&self) -> impl Iterator<Item = &MoveReport> {
        self.reports.iter()
    }

    /// Returns the number of ended moves, by [outcome](Answer::outcome).
    #[must_use]
    pub const fn moves(&self) -> &BTreeMap<&'static str, u64> {
        &self.moves
    }

    /// Returns how the splits ended, oldest first; keeps only the newest reports.
    pub fn split_reports(&self) -> impl Iterator<Item = &SplitReport> {
        self.split_reports.iter()
    }

    /// Returns the requested moves that have not ended.
    #[doc(alias = "in_flight")]
    pub fn under_way(&self) -> impl Iterator<Item = &Transfer> {
        self.balancer.under_way()
    }

    /// Returns the number of planned moves that are not requested yet.
    #[must_use]
    pub fn planned(&self) -> usize {
        self.balancer.planned()
    }
}
