//! Counts the moves of the last hour, for the budgets.

use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::Budget;
use std::collections::VecDeque;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// The moves that began within the last hour, oldest first.
#[derive(Debug, Default)]
pub(super) struct HourlyBudget {
    moves: VecDeque<StartedMove>,
}

#[derive(Debug)]
struct StartedMove {
    at: Tick,
    from: BrokerId,
    /// The destination, or `None` for an unload.
    to: Option<BrokerId>,
}

impl HourlyBudget {
    pub(super) fn note(&mut self, now: Tick, from: &BrokerId, to: Option<&BrokerId>) {
        self.moves.push_back(StartedMove {
            at: now,
            from: from.clone(),
            to: to.cloned(),
        });
    }

    /// Returns the remaining hourly budget.
    pub(super) fn left(&mut self, now: Tick, mut budget: Budget) -> Budget {
        self.moves.retain(|started| now.since(started.at) < HOUR);
        for started in &self.moves {
            budget.spend(&started.from, started.to.as_ref());
        }
        budget
    }
}
