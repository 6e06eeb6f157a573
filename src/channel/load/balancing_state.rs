//! The snapshot of a balancer's state that other threads can read.

use crate::balance::{
    LeaderBalancer, MoveReport, RecentReports, Round, SplitReport, Switch, Transfer,
};
use crate::planner::Findings;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state of a broker's balancer.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Balancing {
    /// Whether the balancer is on, off or paused.
    pub switch: Switch,
    /// Whether the last round failed, because the strategy panicked or did not return in time. The
    /// next round starts with a new copy of the strategy.
    pub failed: bool,
    /// The reason why the last round failed, or `None` if it did not.
    pub failure: Option<String>,
    /// The last plan, with the reason for each decision.
    pub last: Option<Round>,
    /// The strategy's findings in the last round: named scores, and spare capacity for failures.
    pub findings: Option<Findings>,
    /// The moves in flight.
    #[doc(alias = "in_flight")]
    pub under_way: Vec<Transfer>,
    /// How many planned moves have not started.
    pub planned: usize,
    /// The reports of the most recent moves, oldest first.
    pub reports: Vec<MoveReport>,
    /// The reports of the most recent splits, oldest first.
    pub split_reports: Vec<SplitReport>,
    /// How many moves have ended, by outcome.
    pub moves: BTreeMap<&'static str, u64>,
}

/// A copy of a balancer's state. It is updated after every move, so it copies only what is new.
#[derive(Clone, Debug, Default)]
pub(super) struct PublishedState {
    switch: Switch,
    failure: Option<String>,
    /// The last planned round. It is shared, so that a reader can copy a large plan without holding
    /// up the balancer.
    last: Option<Arc<Round>>,
    findings: Option<Findings>,
    in_flight: Vec<Transfer>,
    planned: usize,
    reports: RecentReports<MoveReport>,
    split_reports: RecentReports<SplitReport>,
    moves: BTreeMap<&'static str, u64>,
}

impl PublishedState {
    pub(super) fn of(balancer: &LeaderBalancer) -> Self {
        let mut state = Self::default();
        state.update_round(balancer);
        state.update(balancer, None);
        state
    }

    pub(super) fn into_balancing(self) -> Balancing {
        Balancing {
            switch: self.switch,
            failed: self.failure.is_some(),
            failure: self.failure,
            last: self.last.map(Arc::unwrap_or_clone),
            findings: self.findings,
            under_way: self.in_flight,
            planned: self.planned,
            reports: self.reports.iter().cloned().collect(),
            split_reports: self.split_reports.iter().cloned().collect(),
            moves: self.moves,
        }
    }

    /// Copies the results of a new round.
    pub(super) fn update_round(&mut self, balancer: &LeaderBalancer) {
        self.last = balancer.last().cloned().map(Arc::new);
        self.findings = balancer.findings().cloned();
    }

    /// Copies the state that changes between rounds, such as the moves in flight and their reports.
    pub(super) fn update(&mut self, balancer: &LeaderBalancer, failure: Option<String>) {
        self.switch = balancer.switched();
        self.failure = failure;
        self.in_flight = balancer.under_way().cloned().collect();
        self.planned = balancer.planned();
        self.reports.catch_up(&balancer.reports);
        self.split_reports.catch_up(&balancer.split_reports);
        self.moves.clone_from(balancer.moves());
    }
}
