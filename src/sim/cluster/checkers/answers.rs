//! Checks invariant I6: each request is answered exactly once, by its deadline.

use super::Violation;
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::protocol::Ticket;
use crate::sim::cluster::broker::node_id::NodeId;
use std::collections::BTreeMap;

/// Tracks unanswered requests, to check that each is answered exactly once and by its deadline.
#[derive(Debug, Default)]
pub(in crate::sim) struct Answers {
    open: BTreeMap<Ticket, Open>,
}

#[derive(Debug)]
struct Open {
    node: NodeId,
    /// The request's deadline, on the simulation's clock.
    due: Tick,
}

impl Answers {
    pub(in crate::sim) fn on_request(&mut self, ticket: Ticket, node: NodeId, due: Tick) {
        self.open.insert(ticket, Open { node, due });
    }

    pub(in crate::sim) fn on_answer(
        &mut self,
        broker: &BrokerId,
        ticket: Ticket,
    ) -> Result<(), Violation> {
        match self.open.remove(&ticket) {
            Some(_) => Ok(()),
            None => Err(Violation::AnsweredAgain {
                ticket,
                broker: broker.clone(),
            }),
        }
    }

    /// Extends to `now` the deadlines that a process has missed while it was paused.
    pub(in crate::sim) fn on_resume(&mut self, node: NodeId, now: Tick) {
        for open in self.open.values_mut().filter(|open| open.node == node) {
            open.due = open.due.max(now);
        }
    }

    /// Removes and returns the unanswered requests of a process that has exited.
    pub(in crate::sim) fn on_exit(&mut self, node: NodeId) -> Vec<Ticket> {
        let lost = self.open.iter().filter(|(_, open)| open.node == node);
        let lost: Vec<Ticket> = lost.map(|(ticket, _)| *ticket).collect();
        for ticket in &lost {
            self.open.remove(ticket);
        }
        lost
    }

    pub(in crate::sim) fn has_open(&self, node: NodeId) -> bool {
        self.open.values().any(|open| open.node == node)
    }

    /// Returns the ticket, the process and the deadline of the oldest unanswered request, if there
    /// is one.
    pub(in crate::sim) fn first_open(&self) -> Option<(Ticket, NodeId, Tick)> {
        let (ticket, open) = self.open.first_key_value()?;
        Some((*ticket, open.node, open.due))
    }

    pub(in crate::sim) fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Checks that no running process is late with an answer.
    pub(in crate::sim) fn check<'a>(
        &self,
        now: Tick,
        running: impl Fn(NodeId) -> Option<&'a BrokerId>,
    ) -> Result<(), Violation> {
        let mut overdue = self.open.iter().filter(|(_, open)| open.due < now);
        match overdue.find_map(|(ticket, open)| Some((*ticket, running(open.node)?, open.due))) {
            Some((ticket, broker, due)) => Err(Violation::StillWaiting {
                ticket,
                broker: broker.clone(),
                due,
            }),
            None => Ok(()),
        }
    }
}
