//! Moves that may last longer than a round.

use super::brokers::Brokers;
use super::loads::Loads;
use crate::balance::{Balancer, MoveReport, Transfer};
use crate::clock::Tick;
use crate::protocol::Answer;
use crate::state::{Offer, Record};
use crate::table::Table;
use std::time::Duration;

/// How often the leader polls its moves.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Makes moves without waiting for them, and determines the outcome of those whose command timed
/// out.
#[derive(Debug, Default)]
pub(super) struct SlowMoves {
    timed_out: Vec<Transfer>,
}

impl SlowMoves {
    /// Whether a move is still in flight after its command timed out.
    pub(super) const fn is_busy(&self) -> bool {
        !self.timed_out.is_empty()
    }

    /// Makes moves until all have ended or the time is up. Returns those that ended.
    pub(super) fn make<B: Brokers>(
        &mut self,
        balancer: &mut Balancer,
        brokers: &mut B,
        loads: &mut Loads,
        until: Duration,
    ) -> Result<Vec<MoveReport>, B::Error> {
        let mut reports = Vec::new();
        while brokers.now() < until && (self.is_busy() || !balancer.is_idle()) {
            balancer.track(brokers.table(), brokers.avoided(), brokers.retried());
            for (bundle, answer) in brokers.transfer(balancer.due(), loads)? {
                let now = Tick::ZERO.after(brokers.now());
                match balancer.on_answer(now, &bundle, answer) {
                    Some(MoveReport {
                        transfer,
                        answer: Answer::TimedOut { .. },
                    }) => self.timed_out.push(transfer),
                    report => reports.extend(report),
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
    let (row, to) = (table.get(&transfer.bundle), transfer.to.as_ref());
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
