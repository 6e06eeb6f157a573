//! The operator: it sends commands to brokers, and closes or drains some.

use super::config::{draw_bundle, draw_merge};
use crate::ids::BrokerId;
use crate::protocol::{Ask, Intervention, Request};
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::rng::Span;
use crate::table::Destination;

impl SimulatedCluster {
    /// Sends the operator's next command, and schedules the one after it.
    pub(in crate::sim) fn operate(&mut self) {
        let Some(workload) = self.workload.clone() else {
            return;
        };
        let interval = self.rng.between(workload.every);
        self.queue.schedule(interval, Event::Operate);
        let brokers: Vec<BrokerId> = self.brokers.keys().cloned().collect();
        if self.rng.per_mille(workload.closing_per_mille) {
            self.close_one(&brokers);
        }
        let Some(broker) = self.rng.pick(&brokers).cloned() else {
            return;
        };
        let table = &self.history.table;
        if self.upgrade.rules > Some(1) && self.rng.per_mille(100) {
            if let Some(merge) = draw_merge(&mut self.rng, table) {
                let ticket = self.next_ticket();
                self.submit_ask(&broker, ticket, Ask::Merge(merge));
            }
        } else if workload.closing_per_mille > 0 && self.rng.per_mille(20) {
            self.intervene_once(&brokers, &broker);
        } else if let Some(request) = workload.draw(&mut self.rng, table, &brokers) {
            self.ask_and_forget(&broker, request);
        }
    }

    /// Forces a bundle to move, or suspends or resumes one.
    fn intervene_once(&mut self, brokers: &[BrokerId], asked: &BrokerId) {
        let table = &self.history.table;
        let suspended = Destination::Suspended.name();
        let suspended = table
            .destined_to(&suspended)
            .map(|(bundle, _)| bundle)
            .min();
        let Some((bundle, _)) = draw_bundle(&mut self.rng, table) else {
            return;
        };
        let destination = self.rng.pick(brokers).cloned();
        let (bundle, how) = match (self.rng.below(4), suspended, destination) {
            (0 | 1, Some(suspended), _) => (suspended.clone(), Intervention::Resume),
            (0, ..) => (bundle, Intervention::Suspend),
            (1 | 2, _, Some(destination)) => (bundle, Intervention::Transfer(destination)),
            _ => (bundle, Intervention::Unload),
        };
        let ticket = self.intervene(asked, &bundle, how);
        self.requests.remove(&ticket);
    }

    /// Drains a broker, kills its process, and starts it again later.
    fn drain_one(&mut self, brokers: &[BrokerId], broker: BrokerId) {
        let Some(id) = self.running(&broker) else {
            return;
        };
        if let Some(operator) = self.rng.pick(brokers).cloned() {
            let request = Request::Drain {
                broker: broker.clone(),
                expected: None,
            };
            self.ask_and_forget(&operator, request);
        }
        let end = self.rng.between(Span::millis(100, 30_000));
        self.queue.schedule(end, Event::Kill(id));
        let back = end + self.rng.between(Span::millis(0, 30_000));
        self.queue.schedule(back, Event::Start(broker));
    }

    /// Closes a broker, and starts it again later.
    fn close_one(&mut self, brokers: &[BrokerId]) {
        let running: Vec<BrokerId> = self.running_brokers().cloned().collect();
        let Some(broker) = self.rng.pick(&running).cloned() else {
            return;
        };
        if self.rng.per_mille(300) {
            return self.drain_one(brokers, broker);
        }
        self.trace_operator(format_args!("closes {broker}"));
        let limit = self.rng.between(Span::millis(100, 30_000));
        self.close(&broker, limit);
        let back = limit + self.rng.between(Span::millis(0, 30_000));
        self.queue.schedule(back, Event::Start(broker));
    }
}
