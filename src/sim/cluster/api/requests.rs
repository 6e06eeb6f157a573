//! Requests to brokers, and how they ended.

use super::outcome::Outcome;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::protocol::{Ask, Intervention, Merge, Request, Ticket};
use crate::sim::cluster::state::{RequestState, SimulatedCluster};
use std::time::Duration;

impl SimulatedCluster {
    /// Sends a request to a broker, with the configured timeout.
    pub fn ask(&mut self, broker: &BrokerId, request: Request) -> Ticket {
        self.ask_within(broker, request, None)
    }

    /// Sends a request to a broker, with the timeout `limit`, or else the configured one.
    pub fn ask_within(
        &mut self,
        broker: &BrokerId,
        request: Request,
        limit: Option<Duration>,
    ) -> Ticket {
        let ticket = self.next_ticket();
        self.requests.insert(ticket, RequestState::default());
        self.submit(broker, ticket, request, limit);
        ticket
    }

    /// Sends a merge request to a broker, with the configured timeout.
    pub fn ask_merge(&mut self, broker: &BrokerId, merge: Merge) -> Ticket {
        let ticket = self.next_ticket();
        self.requests.insert(ticket, RequestState::default());
        self.submit_ask(broker, ticket, Ask::Merge(merge));
        ticket
    }

    /// Sends a forced command to a broker, or one that suspends or resumes a bundle.
    #[doc(hidden)]
    pub fn intervene(&mut self, broker: &BrokerId, bundle: &BundleId, how: Intervention) -> Ticket {
        let ticket = self.next_ticket();
        self.requests.insert(ticket, RequestState::default());
        self.retries.reset(bundle);
        if matches!(how, Intervention::Transfer(_) | Intervention::Unload) {
            self.handovers.force(bundle);
        }
        if how == Intervention::Unload {
            self.availability.force_unload(bundle);
        }
        let request = Ask::Intervene {
            bundle: bundle.clone(),
            expected: None,
            intervention: how,
        };
        self.submit_ask(broker, ticket, request);
        ticket
    }

    /// Sends a request whose outcome is not kept.
    pub(in crate::sim) fn ask_and_forget(&mut self, broker: &BrokerId, request: Request) {
        let ticket = self.next_ticket();
        self.submit(broker, ticket, request, None);
    }

    pub(in crate::sim) fn next_ticket(&mut self) -> Ticket {
        self.ticket_count += 1;
        Ticket(self.ticket_count)
    }

    pub(in crate::sim) fn finish_request(&mut self, ticket: Ticket, outcome: Outcome) {
        let now = self.now();
        self.on_lookup_ended(ticket, &outcome);
        self.on_balance_request_ended(ticket, &outcome);
        if let Some(asked) = self.requests.get_mut(&ticket) {
            asked.outcome = Some(outcome);
            asked.ended_at = Some(now);
        }
    }

    /// The outcome of a request, or `None` while it is pending.
    #[must_use]
    pub fn outcome(&self, ticket: Ticket) -> Option<&Outcome> {
        self.requests.get(&ticket)?.outcome.as_ref()
    }

    /// When a request ended.
    #[must_use]
    pub fn ended_at(&self, ticket: Ticket) -> Option<Tick> {
        self.requests.get(&ticket)?.ended_at
    }

    /// How many requests wait for an answer.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        self.answers.open_count()
    }
}
