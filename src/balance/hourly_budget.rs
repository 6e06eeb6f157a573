//! Counts the moves of the last hour, for the budgets.

use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::Budget;
use std::collections::VecDeque;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// The moves that began within an hour, oldest first, each with its source and destination.
#[derive(Debug, Default)]
pub(super) struct HourlyBudget(VecDeque<(Tick, BrokerId, Option<BrokerId>)>);

impl HourlyBudget {
    pub(super) fn note(&mut self, now: Tick, from: &BrokerId, to: Option<&BrokerId>) {
        self.0.push_back((now, from.clone(), to.cloned()));
    }

    /// Returns the remaining hourly budget.
    pub(super) fn left(&mut self, now: Tick, mut budget: Budget) -> Budget {
        self.0.retain(|(at, ..)| now.since(*at) < HOUR);
        for (_, from, to) in &self.0 {
            budget.spend(from, to.as_ref());
        }
        budget
    }
}
