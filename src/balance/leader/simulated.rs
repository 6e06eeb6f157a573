//! What a scenario needs to drive the loop in virtual time.

use super::LeaderBalancer;
use crate::balance::{ClusterView, MoveReport, Reported, Round, SplitReport};
use crate::clock::Tick;
use crate::planner::{Profiles, Shedder};

impl LeaderBalancer {
    /// When the next round is due.
    pub(crate) const fn next_round(&self) -> Tick {
        self.next
    }

    /// Sets the time at which the next balancing round is due. The loop may still postpone that
    /// round.
    pub(crate) const fn schedule_round(&mut self, at: Tick) {
        self.next = at;
    }

    /// Runs the round that [`poll`](Self::poll) has found due. Planning takes no virtual time, so
    /// the strategy is not copied, and the cluster is not checked again.
    pub(crate) fn run_round(
        &mut self,
        now: Tick,
        cluster: &ClusterView<'_>,
        reports: Vec<Reported>,
        profiles: Profiles,
    ) -> Option<Round> {
        self.balancer.count_round(cluster.table);
        let (view, constraints) = self.view(now, cluster, reports, profiles);
        let plan = self.plan(&view, &constraints);
        self.begin(now, cluster.table, view, plan);
        self.last.take()
    }

    /// Replaces the strategy, from the next round on.
    pub(crate) fn decide_by(&mut self, shedder: Box<dyn Shedder>) {
        self.balancer.decide_by(shedder);
    }

    /// Whether no move is planned or in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.balancer.is_idle()
    }

    /// Removes and returns the reports of the moves that have ended.
    pub(crate) fn take_reports(&mut self) -> Vec<MoveReport> {
        self.reports.take_all()
    }

    /// Removes and returns the reports of the splits that have ended.
    pub(crate) fn take_split_reports(&mut self) -> Vec<SplitReport> {
        self.split_reports.take_all()
    }
}
