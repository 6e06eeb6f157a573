//! What operators do to a cluster whose faults are permanent: drains, restarts, new constraints.

use crate::ids::BrokerId;
use crate::planner::Allowed;
use crate::protocol::{Action, Request};
use crate::sim::cluster::api::failure::Failure;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::checkers::Violation;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::cluster::workload::config::draw_bundle;
use crate::sim::cluster::workload::operator::Operator;
use crate::sim::rng::Span;
use std::collections::BTreeSet;
use std::time::Duration;

/// The maximum number of maintenance operations, such as drains and restarts, in one chaos run.
const OPERATIONS_MAX: u64 = 4;

/// The maximum number of bundles that one operation moves or unloads.
const BUNDLES_MAX: u64 = 4;

/// Performs random drains, restarts and moves, as an operator would, just after a chaos run's
/// faults have become permanent.
pub(in crate::sim) struct Maintenance<'a> {
    cluster: &'a mut SimulatedCluster,
    /// A callback that is called after each simulated event.
    observe: &'a mut dyn FnMut(&SimulatedCluster),
}

impl<'a> Maintenance<'a> {
    pub(in crate::sim) fn new(
        cluster: &'a mut SimulatedCluster,
        observe: &'a mut dyn FnMut(&SimulatedCluster),
    ) -> Self {
        Self { cluster, observe }
    }

    /// Runs a few random maintenance operations, which may overlap. Returns the brokers for which a
    /// drain was requested.
    pub(in crate::sim) fn run_maintenance(&mut self) -> Result<BTreeSet<BrokerId>, Box<Failure>> {
        let mut drained = BTreeSet::new();
        self.cluster.places_at_startup = self.cluster.world.rng.per_mille(500);
        if self.cluster.world.rng.per_mille(300) {
            self.draw_constraints();
        }
        for _ in 0..self.cluster.world.rng.below(OPERATIONS_MAX + 1) {
            let pause = self.draw_ttl_multiple(2);
            self.cluster.advance_observed(pause, self.observe)?;
            let healthy = self.running_healthy();
            let running: Vec<BrokerId> = self.cluster.running_brokers().cloned().collect();
            let (Some(healthy), Some(any)) = (
                self.cluster.world.rng.pick(&healthy),
                self.cluster.world.rng.pick(&running),
            ) else {
                continue;
            };
            self.cluster.checkers.on_operator_action(self.cluster.now());
            match self.cluster.world.rng.below(10) {
                0..3 => {
                    let broker = if self.cluster.world.rng.per_mille(700) {
                        healthy
                    } else {
                        any
                    };
                    self.drain_and_maybe_undrain(healthy, broker)?;
                    drained.insert(broker.clone());
                }
                3 | 4 => self.restart_later(any),
                5 => self.replace_pod(healthy),
                6 => running.iter().for_each(|broker| self.restart_later(broker)),
                7 if !self.cluster.faults.healthy_brokers().contains(any) => {
                    self.close_permanently(any)
                }
                _ => self.move_bundles(healthy, &running),
            }
        }
        self.cluster.checkers.on_operator_action(self.cluster.now());
        Ok(drained)
    }

    /// Restricts some namespaces to random lists of brokers. The primary brokers are mostly faulty,
    /// and the secondary ones mostly healthy.
    fn draw_constraints(&mut self) {
        let cluster = &mut *self.cluster;
        let mut constraints = cluster.world.config.constraints.clone();
        let workload = cluster.workload.iter();
        let namespaces: Vec<_> = workload.flat_map(|work| work.namespaces.clone()).collect();
        for namespace in namespaces {
            let mut allowed = Allowed::default();
            for broker in cluster.world.brokers.keys() {
                match (
                    cluster.faults.healthy_brokers().contains(broker),
                    cluster.world.rng.below(8),
                ) {
                    (_, 0) => false,
                    (true, 1) | (false, 2..) => allowed.primary.insert(broker.clone()),
                    _ => allowed.secondary.insert(broker.clone()),
                };
            }
            if cluster.world.rng.per_mille(800) {
                cluster
                    .world
                    .trace_operator(format_args!("confines {namespace} to {allowed:?}"));
                constraints.allowed.insert(namespace, allowed);
            }
        }
        Operator::new(cluster).constrain_all(&constraints);
    }

    /// Asks the broker `asked` to drain `broker`, and sometimes ends the drain again. Fails if
    /// ending the drain replaces a healthy session that is in use.
    fn drain_and_maybe_undrain(
        &mut self,
        asked: &BrokerId,
        broker: &BrokerId,
    ) -> Result<(), Box<Failure>> {
        self.cluster
            .world
            .trace_operator(format_args!("drains {broker}"));
        let request = Request::Drain {
            broker: broker.clone(),
            expected: None,
        };
        self.cluster.ask_and_forget(asked, request);
        if self.cluster.world.rng.per_mille(600) {
            return Ok(());
        }
        let pause = self.draw_ttl_multiple(2);
        self.cluster.advance_observed(pause, self.observe)?;
        self.cluster
            .world
            .trace_operator(format_args!("ends the drain of {broker}"));
        let session_of = |cluster: &SimulatedCluster| cluster.protocol(broker)?.session();
        let began = self.cluster.now();
        let session = session_of(self.cluster);
        self.cluster.checkers.on_operator_action(began);
        // Only a new session clears the registry's draining flag, and programs written for release
        // 0.2.0 expect a new session. But replacing it must not interrupt a bundle, hook or
        // request.
        let world = &self.cluster.world;
        let checkers = &self.cluster.checkers;
        let is_in_use = world
            .running(broker)
            .is_some_and(|id| checkers.uses_session(world, id));
        self.cluster.end_drain(broker);
        // A registration would have arrived by now, and no lease runs out that fast.
        self.cluster
            .advance_observed(self.cluster.world.delays.registry.max * 2, self.observe)?;
        let successor = self.cluster.members().session_of(broker);
        let is_replaced = session
            .zip(successor)
            .is_some_and(|(old, new)| old.session < new);
        let is_stable = self.cluster.checkers.undisturbed_since() == began;
        if is_replaced && is_in_use && is_stable && self.must_keep_session(broker) {
            let broker = broker.clone();
            return Err(Box::new(
                self.cluster.failure(Violation::SessionReplaced { broker }),
            ));
        }
        Ok(())
    }

    /// Returns whether no fault could explain the end of a broker's session: the broker has been
    /// healthy for two TTLs, it has only one process, its clock has never jumped, and the engine
    /// cannot be overloaded.
    fn must_keep_session(&self, broker: &BrokerId) -> bool {
        let SimulatedCluster { world, faults, .. } = &*self.cluster;
        let mut processes = world.nodes.iter().filter(|node| node.broker == *broker);
        let live = processes
            .clone()
            .filter(|node| node.state != ProcessState::Ended);
        faults.healthy_brokers().contains(broker)
            && world.engine.per_entry.is_zero()
            && world.now().since(faults.permanent_since()) > world.config.session_ttl * 2
            && live.count() == 1
            && processes.all(|node| !node.clock_has_jumped)
    }

    /// Closes or kills a broker, and schedules its restart after a random delay.
    fn restart_later(&mut self, broker: &BrokerId) {
        if self.cluster.world.rng.per_mille(700) {
            self.cluster
                .world
                .trace_operator(format_args!("closes {broker}"));
            let limit = self.draw_ttl_multiple(3);
            self.cluster.close(broker, limit);
        } else {
            self.cluster.crash(broker);
        }
        let back = self.draw_ttl_multiple(2);
        self.cluster
            .world
            .queue
            .schedule(back, Event::Start(broker.clone()));
    }

    fn close_permanently(&mut self, broker: &BrokerId) {
        self.cluster
            .world
            .trace_operator(format_args!("closes {broker} permanently"));
        let limit = self.draw_ttl_multiple(3);
        self.cluster.close(broker, limit);
        self.cluster.faults.keep_down(broker.clone());
    }

    /// Closes a healthy broker. A successor with a new name starts while it releases its bundles.
    fn replace_pod(&mut self, broker: &BrokerId) {
        let Ok(successor) = BrokerId::new(format!("p{}", self.cluster.world.brokers.len())) else {
            return;
        };
        self.cluster
            .faults
            .replace_healthy(broker, successor.clone());
        if self.cluster.world.async_brokers.contains(broker) {
            self.cluster.world.async_brokers.insert(successor.clone());
        }
        self.close_permanently(broker);
        let start = self
            .cluster
            .world
            .rng
            .between(self.cluster.world.delays.hook);
        self.cluster
            .world
            .queue
            .schedule(start, Event::Start(successor));
    }

    /// Transfers or unloads a few bundles.
    fn move_bundles(&mut self, asked: &BrokerId, running: &[BrokerId]) {
        let cluster = &mut *self.cluster;
        for _ in 0..=cluster.world.rng.below(BUNDLES_MAX) {
            let Some((bundle, _)) =
                draw_bundle(&mut cluster.world.rng, &cluster.world.history.table)
            else {
                return;
            };
            let destination = cluster
                .world
                .rng
                .pick(running)
                .filter(|_| cluster.world.rng.per_mille(700));
            let action = destination.map_or(Action::Unload, |destination| Action::Transfer {
                destination: destination.clone(),
            });
            Operator::new(cluster).command_bundle(asked, bundle, action);
        }
    }

    fn running_healthy(&self) -> Vec<BrokerId> {
        let healthy = self.cluster.faults.healthy_brokers().iter();
        let running = healthy.filter(|broker| self.cluster.world.running(broker).is_some());
        running.cloned().collect()
    }

    /// Draws a duration between a tenth of the session TTL and `count` TTLs.
    fn draw_ttl_multiple(&mut self, count: u32) -> Duration {
        let ttl = self.cluster.world.config.session_ttl;
        self.cluster.world.rng.between(Span {
            min: ttl / 10,
            max: ttl * count,
        })
    }
}
