//! The stages of a round. Planning takes time, in which the cluster changes and other threads may
//! use the balancer, so it is a separate stage, and its result is checked before any move starts.

use super::{LeaderBalancer, RoundInput, SETTLE_TIME};
use crate::balance::balancer::{Planner, Proposal};
use crate::balance::cluster_view::ClusterView;
use crate::balance::merger::Reports;
use crate::balance::{LoadView, Reported, Round, Switch};
use crate::clock::Tick;
use crate::ids::Epoch;
use crate::planner::{Constraints, Plan};
use crate::protocol::Protocol;
use crate::protocol::signals::is_balancing_off;

/// A round with a copy of all its input, so that it can be planned without access to the balancer.
#[derive(Debug)]
pub(crate) struct PreparedRound {
    began: Tick,
    epoch: Epoch,
    pub(crate) view: LoadView,
    pub(crate) constraints: Constraints,
    planner: Planner,
}

/// A round whose plan has not been checked yet.
#[derive(Debug)]
pub(crate) struct PlannedRound {
    round: PreparedRound,
    proposal: Proposal,
}

impl PreparedRound {
    /// Calls the strategy, which may take long, hang or panic.
    pub(crate) fn plan(mut self) -> PlannedRound {
        let proposal = self.planner.plan(&self.view.load, &self.constraints);
        PlannedRound {
            round: self,
            proposal,
        }
    }
}

impl LeaderBalancer {
    /// Tracks the cluster. Returns whether a round is due, and need not be postponed.
    pub(crate) fn poll(&mut self, now: Tick, cluster: &ClusterView<'_>) -> bool {
        self.track_cluster(now, cluster);
        self.is_due(now) && !self.postpone(now, cluster)
    }

    /// Begins a round if one is due.
    pub(crate) fn prepare(&mut self, now: Tick, input: &impl RoundInput) -> Option<PreparedRound> {
        if !input.read(|protocol| self.poll(now, &self.cluster_view(now, protocol))) {
            return None;
        }
        let reports = input.reports();
        let profiles = input.profiles();
        if let Some(merger) = &mut self.merger {
            let is_fresh = |report: &&Reported| now.since(report.at) <= self.schedule.report_ttl;
            let fresh = reports.iter().filter(is_fresh);
            let load = fresh.map(|report| (report.broker.clone(), report.load.clone()));
            let reports = Reports::new(load.collect(), &profiles);
            let avoided = &self.balancer.context().avoided;
            input.read(|protocol| merger.round(now, protocol, reports, avoided));
        }
        input.note_moved(self);
        input.read(|protocol| self.balancer.count_round(protocol.table()));
        let (view, constraints) = input.read(|protocol| {
            let cluster = self.cluster_view(now, protocol);
            self.view(now, &cluster, reports, profiles)
        });
        self.next = now.after(self.schedule.interval);
        Some(PreparedRound {
            began: now,
            epoch: self.epoch?,
            view,
            constraints,
            planner: self.balancer.planner(),
        })
    }

    /// Returns a function that computes the plan that a round would make now, without access to the
    /// balancer.
    pub(crate) fn prepare_dry_run(
        &mut self,
        now: Tick,
        input: &impl RoundInput,
    ) -> Box<dyn FnOnce() -> Plan + Send> {
        let reports = input.reports();
        input.note_moved(self);
        let (view, constraints) = input.read(|protocol| {
            let cluster = self.cluster_view(now, protocol);
            self.view(now, &cluster, reports, input.profiles())
        });
        let mut planner = self.balancer.planner();
        Box::new(move || planner.plan(&view.load, &constraints).plan)
    }

    /// Queues the moves of a plan, and returns the round. Discards the plan and returns `None` if,
    /// during planning, this broker's term has ended, balancing was switched off, or a change of
    /// members has outdated the plan or paused balancing.
    pub(crate) fn finish(
        &mut self,
        now: Tick,
        protocol: &Protocol,
        PlannedRound { round, proposal }: PlannedRound,
    ) -> Option<&Round> {
        let cluster = self.cluster_view(now, protocol);
        let is_outdated = self.track_cluster(now, &cluster);
        if self.epoch != Some(round.epoch)
            || self.switch == Switch::Off
            || is_outdated
            || self.postpone(now, &cluster)
        {
            return None;
        }
        let load = &round.view.load;
        let plan = self
            .balancer
            .adopt(round.planner, proposal, load, &round.constraints);
        let plan = self.scope.own_part(protocol, plan);
        self.begin(round.began, protocol.table(), round.view, plan);
        self.last.as_ref()
    }

    /// Gives up a round whose strategy has panicked or hangs. The next one comes after the usual
    /// interval, with a strategy that remembers nothing.
    pub(crate) fn abandon_round(&mut self, now: Tick) {
        self.balancer.reset();
        self.next = self.next.max(now.after(self.schedule.interval));
    }

    /// Postpones the next round and drops the planned moves, if operators have switched balancing
    /// off or brokers are leaving. Returns whether the round was postponed.
    fn postpone(&mut self, now: Tick, cluster: &ClusterView<'_>) -> bool {
        let is_off = is_balancing_off(cluster.table);
        let until = is_off.then(|| now.after(self.schedule.interval));
        let is_leaving = cluster.protocol.is_some_and(Protocol::has_leaving_holder);
        let settled = if is_leaving { now } else { self.changed_at }.after(SETTLE_TIME);
        let paused_until = || self.balancer.paused_until(now, cluster.history, settled);
        let Some(until) = until.or_else(paused_until) else {
            return false;
        };
        self.drop_planned();
        self.next = until;
        true
    }
}
