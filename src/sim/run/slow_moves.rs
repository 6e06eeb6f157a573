//! Carries out moves that may last longer than a balancing round.

use super::brokers::Brokers;
use super::leader::Leader;
use super::loads::Loads;
use crate::balance::{MoveReport, Transfer};
use crate::protocol::Answer;
use crate::state::{Offer, Record};
use crate::table::Table;
use std::time::Duration;

/// How often the leader polls its moves.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Carries out moves that may outlast a round. If a move's command times out, its outcome is read
/// from the table later.
#[derive(Debug, Default)]
pub(super) struct SlowMoves {
    timed_out: Vec<Transfer>,
}

impl SlowMoves {
    /// Returns whether any move is still in flight after its command has timed out.
    pub(super) const fn is_busy(&self) -> bool {
        !self.timed_out.is_empty()
    }

    /// Carries out the planned moves until all have ended or the scenario time reaches `until`.
    /// Returns the results of the moves that ended.
    pub(super) fn make<B: Brokers>(
        &mut self,
        leader: &mut Leader,
        brokers: &mut B,
        loads: &mut Loads,
        until: Duration,
    ) -> Result<Vec<MoveReport>, B::Error> {
        let mut reports = Vec::new();
        while brokers.now() < until && brokers.accept_commands() {
            leader.track(brokers, loads);
            let has_ended = leader.submit(brokers, loads)?;
            if !has_ended && !self.is_busy() && leader.balancer.is_idle() {
                break;
            }
            for report in leader.balancer.take_reports() {
                if matches!(report.answer, Answer::TimedOut { .. }) {
                    self.timed_out.push(report.transfer);
                } else {
                    reports.push(report);
                }
            }
            self.timed_out.retain(|transfer| {
                let Some(answer) = outcome(brokers.table(), transfer) else {
                    return true;
                };
                let transfer = transfer.clone();
                reports.push(MoveReport { transfer, answer });
                false
            });
            loads.pass(brokers, until.min(brokers.now() + POLL_INTERVAL))?;
        }
        Ok(reports)
    }
}

/// Reads in the table how a move has ended; `None` while it is in flight.
fn outcome(table: &Table, transfer: &Transfer) -> Option<Answer> {
    let row = table.get(&transfer.bundle);
    let to = transfer.to.as_ref();
    let offered = table.offer(&transfer.bundle).and_then(Offer::destination);
    if to.is_some() && offered.or(row.and_then(|row| row.record.destination())) == to {
        return None;
    }
    Some(match row.map(|row| (row, &row.record)) {
        Some((row, Record::Owned { owner })) if Some(&owner.broker) == to => Answer::Done {
            position: row.version,
            fence: Some(row.fence),
        },
        _ => Answer::Superseded { row: row.cloned() },
    })
}
