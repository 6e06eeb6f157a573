//! What operators do to a cluster whose faults are permanent: drains, restarts, new constraints.

use crate::ids::{BrokerId, BundleId};
use crate::planner::{Allowed, Constraints};
use crate::protocol::{Action, Request};
use crate::sim::cluster::api::failure::Failure;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::Violation;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::cluster::workload::config::draw_bundle;
use crate::sim::rng::Span;
use crate::state::Record;
use std::collections::BTreeSet;
use std::time::Duration;

/// The maximum number of operations in one run.
const OPERATIONS_MAX: u64 = 4;

/// The maximum number of bundles that one operation moves or unloads.
const BUNDLES_MAX: u64 = 4;

impl SimulatedCluster {
    /// Runs a few operations that may overlap. Returns the brokers that it asked to drain.
    pub(in crate::sim) fn run_maintenance(
        &mut self,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<BTreeSet<BrokerId>, Box<Failure>> {
        let mut drained = BTreeSet::new();
        self.permanent.places_at_startup = self.rng.per_mille(500);
        if self.rng.per_mille(300) {
            self.draw_constraints();
        }
        for _ in 0..self.rng.below(OPERATIONS_MAX + 1) {
            let pause = self.draw_ttl_multiple(2);
            self.advance_observed(pause, observe)?;
            let healthy = self.running_healthy();
            let running: Vec<BrokerId> = self.running_brokers().cloned().collect();
            let (Some(healthy), Some(any)) = (self.rng.pick(&healthy), self.rng.pick(&running))
            else {
                continue;
            };
            self.availability.disturb(self.now());
            match self.rng.below(10) {
                0..3 => {
                    let broker = if self.rng.per_mille(700) {
                        healthy
                    } else {
                        any
                    };
                    self.drain_and_maybe_undrain(healthy, broker, observe)?;
                    drained.insert(broker.clone());
                }
                3 | 4 => self.restart_later(any),
                5 => self.replace_pod(healthy),
                6 => running.iter().for_each(|broker| self.restart_later(broker)),
                7 if !self.permanent.healthy.contains(any) => self.close_permanently(any),
                _ => self.move_bundles(healthy, &running),
            }
        }
        self.availability.disturb(self.now());
        Ok(drained)
    }

    /// Replaces the constraints of all brokers, also of those that start later.
    pub(in crate::sim) fn constrain_all(&mut self, constraints: &Constraints) {
        self.config.constraints = constraints.clone();
        for id in (0..self.nodes.len()).map(NodeId) {
            let constrain = crate::protocol::Event::Constrain(Box::new(constraints.clone()));
            self.deliver(id, constrain);
        }
    }

    /// Does what `place_namespace` does at startup, for all namespaces. A bundle is wanted from
    /// then on if the process is healthy, up to date, and may have the bundle itself.
    pub(in crate::sim) fn place_free_bundles(&mut self, id: NodeId) {
        let node = self.node(id);
        if node.state != ProcessState::Running || node.is_closing {
            return;
        }
        let rows = node.protocol.table().rows();
        let free = rows.filter(|(_, row)| row.record == Record::Free);
        let free: Vec<(BundleId, bool)> = free
            .map(|(bundle, row)| {
                let is_current = self.table().get(bundle) == Some(row);
                let is_wanted = is_current
                    && self.permanent.healthy.contains(&node.broker)
                    && self.can_be_served(&[node], bundle);
                (bundle.clone(), is_wanted)
            })
            .collect();
        let broker = node.broker.clone();
        for (bundle, is_wanted) in free {
            if is_wanted {
                self.availability.want(&bundle);
            }
            self.command_bundle(&broker, bundle, Action::Assign { destination: None });
        }
    }

    /// Confines some namespaces. Their primaries are mostly broken, and their secondaries healthy.
    fn draw_constraints(&mut self) {
        let mut constraints = self.config.constraints.clone();
        let workload = self.workload.iter();
        let namespaces: Vec<_> = workload.flat_map(|work| work.namespaces.clone()).collect();
        for namespace in namespaces {
            let mut allowed = Allowed::default();
            for broker in self.brokers.keys() {
                match (self.permanent.healthy.contains(broker), self.rng.below(8)) {
                    (_, 0) => false,
                    (true, 1) | (false, 2..) => allowed.primary.insert(broker.clone()),
                    _ => allowed.secondary.insert(broker.clone()),
                };
            }
            if self.rng.per_mille(800) {
                self.trace_operator(format_args!("confines {namespace} to {allowed:?}"));
                constraints.allowed.insert(namespace, allowed);
            }
        }
        self.constrain_all(&constraints);
    }

    /// Drains a broker, and sometimes ends the drain again, which must not cost the session.
    fn drain_and_maybe_undrain(
        &mut self,
        asked: &BrokerId,
        broker: &BrokerId,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<(), Box<Failure>> {
        self.trace_operator(format_args!("drains {broker}"));
        let request = Request::Drain {
            broker: broker.clone(),
            expected: None,
        };
        self.ask_and_forget(asked, request);
        if self.rng.per_mille(600) {
            return Ok(());
        }
        let pause = self.draw_ttl_multiple(2);
        self.advance_observed(pause, observe)?;
        self.trace_operator(format_args!("ends the drain of {broker}"));
        let session_of = |cluster: &Self| cluster.protocol(broker)?.session();
        let (began, session) = (self.now(), session_of(self));
        self.availability.disturb(began);
        // An empty broker starts a new session on purpose, to remove its mark from the registry.
        let holds_bundles = self
            .protocol(broker)
            .is_some_and(|protocol| protocol.held().next().is_some());
        self.end_drain(broker);
        // A registration would have arrived by now, and no lease runs out that fast.
        self.advance_observed(self.delays.registry.max * 2, observe)?;
        let successor = self.members().session_of(broker);
        let is_replaced = session
            .zip(successor)
            .is_some_and(|(old, new)| old.session < new);
        let is_stable = self.availability.disturbed() == began;
        if is_replaced && holds_bundles && is_stable && self.must_keep_session(broker) {
            let broker = broker.clone();
            return Err(Box::new(
                self.failure(Violation::SessionReplaced { broker }),
            ));
        }
        Ok(())
    }

    /// Whether only the operator could have ended a broker's session: it is healthy, and has only
    /// one process. An overloaded engine or a jump of its clock may expire the session.
    fn must_keep_session(&self, broker: &BrokerId) -> bool {
        let mut processes = self.nodes.iter().filter(|node| node.broker == *broker);
        self.permanent.healthy.contains(broker)
            && self.engine.per_entry.is_zero()
            && self.now().since(self.permanent.since) > self.config.session_ttl * 2
            && processes
                .clone()
                .filter(|node| node.state != ProcessState::Ended)
                .count()
                == 1
            && processes.all(|node| !node.clock_has_jumped)
    }

    /// Closes or kills a broker, and starts it again.
    fn restart_later(&mut self, broker: &BrokerId) {
        if self.rng.per_mille(700) {
            self.trace_operator(format_args!("closes {broker}"));
            let limit = self.draw_ttl_multiple(3);
            self.close(broker, limit);
        } else {
            self.crash(broker);
        }
        let back = self.draw_ttl_multiple(2);
        self.queue.schedule(back, Event::Start(broker.clone()));
    }

    fn close_permanently(&mut self, broker: &BrokerId) {
        self.trace_operator(format_args!("closes {broker} permanently"));
        let limit = self.draw_ttl_multiple(3);
        self.close(broker, limit);
        self.permanent.down.insert(broker.clone());
    }

    /// Closes a healthy broker. A successor with a new name starts while it releases its bundles.
    fn replace_pod(&mut self, broker: &BrokerId) {
        let Ok(successor) = BrokerId::new(format!("p{}", self.brokers.len())) else {
            return;
        };
        self.permanent.healthy.remove(broker);
        self.permanent.healthy.insert(successor.clone());
        if self.async_brokers.contains(broker) {
            self.async_brokers.insert(successor.clone());
        }
        self.close_permanently(broker);
        let start = self.rng.between(self.delays.hook);
        self.queue.schedule(start, Event::Start(successor));
    }

    /// Transfers or unloads a few bundles.
    fn move_bundles(&mut self, asked: &BrokerId, running: &[BrokerId]) {
        for _ in 0..=self.rng.below(BUNDLES_MAX) {
            let Some((bundle, _)) = draw_bundle(&mut self.rng, &self.history.table) else {
                return;
            };
            let destination = self.rng.pick(running).filter(|_| self.rng.per_mille(700));
            let action = destination.map_or(Action::Unload, |destination| Action::Transfer {
                destination: destination.clone(),
            });
            self.command_bundle(asked, bundle, action);
        }
    }

    fn command_bundle(&mut self, asked: &BrokerId, bundle: BundleId, action: Action) {
        let request = Request::Bundle {
            bundle,
            expected: None,
            action,
        };
        self.ask_and_forget(asked, request);
    }

    fn running_healthy(&self) -> Vec<BrokerId> {
        let healthy = self.permanent.healthy.iter();
        let running = healthy.filter(|broker| self.running(broker).is_some());
        running.cloned().collect()
    }

    /// A random duration of at most `count` session TTLs.
    fn draw_ttl_multiple(&mut self, count: u32) -> Duration {
        let ttl = self.config.session_ttl;
        self.rng.between(Span {
            min: ttl / 10,
            max: ttl * count,
        })
    }

    pub(in crate::sim) fn trace_operator(&mut self, what: std::fmt::Arguments<'_>) {
        let now = self.now();
        self.trace.line(now, format_args!("operator"), what);
    }
}
