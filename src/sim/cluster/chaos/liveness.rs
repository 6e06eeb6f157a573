//! The phase of a chaos run in which faults never end.
//!
//! Some brokers become healthy, and the faults of the others become permanent. The operator drains,
//! restarts and constrains a few, and then leaves the cluster alone. Healing every fault first
//! would hide the outages that only an operator could end.

use super::maintenance::Maintenance;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::sim::cluster::api::failure::Failure;
use crate::sim::cluster::broker::node::Node;
use crate::sim::cluster::checkers::{Orphans, Violation};
use crate::sim::cluster::faults::broken_hooks::NEVER;
use crate::sim::cluster::faults::hook_fault::{HookFault, HookKind};
use crate::sim::cluster::faults::injection::Injector;
use crate::sim::cluster::faults::kinds::FaultKind;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::cluster::workload::operator::Operator;
use crate::sim::rng::Span;
use crate::state::{OFFERS_SINCE, Row, State};
use std::collections::BTreeSet;

/// How long a bundle may crash its brokers before the other bundles must be served, in session
/// TTLs.
const CRASH_LOOP_GRACE: u32 = 30;

/// For how many session TTLs the availability of the other bundles is measured while one bundle
/// keeps crashing its brokers.
const CRASH_LOOP_MEASURED: u32 = 60;

/// The minimum percentage of the time for which the other bundles must be served while one bundle
/// keeps crashing its brokers.
const SERVED_PERCENT_MIN: u64 = 90;

/// The phase of a chaos run that checks that healthy brokers serve the bundles while the faults of
/// the others are permanent.
pub(in crate::sim) struct Liveness<'a> {
    cluster: &'a mut SimulatedCluster,
    /// A callback that is called after each simulated event.
    observe: &'a mut dyn FnMut(&SimulatedCluster),
}

impl<'a> Liveness<'a> {
    pub(in crate::sim) fn new(
        cluster: &'a mut SimulatedCluster,
        observe: &'a mut dyn FnMut(&SimulatedCluster),
    ) -> Self {
        Self { cluster, observe }
    }

    /// Makes faults permanent, and checks that every wanted bundle with a healthy broker is served
    /// within the availability bound and stays served. Undoes the operator's changes afterwards.
    pub(in crate::sim) fn check_liveness(&mut self) -> Result<(), Box<Failure>> {
        let kinds = self.cluster.faults.stop_injecting();
        let constraints = self.cluster.world.config.constraints.clone();
        self.stop_operator();
        // Combined with other faults, each crash would cost an attempt on every faulty broker.
        let has_poison = kinds.contains(&FaultKind::Crash) && self.cluster.world.rng.per_mille(150);
        if has_poison {
            self.cluster.faults.repair_hooks(&mut self.cluster.world);
        }
        let healthy = self.draw_healthy(if has_poison { 1_000 } else { 400 });
        self.cluster
            .world
            .trace_operator(format_args!("faults are permanent, except on {healthy:?}"));
        Injector::new(self.cluster).make_faults_permanent(healthy, &kinds);
        Operator::new(self.cluster).end_upgrade();
        for broker in self.cluster.world.brokers.keys() {
            self.cluster
                .world
                .queue
                .schedule_at(Tick::ZERO, Event::Start(broker.clone()));
        }
        let mut drained = Maintenance::new(self.cluster, self.observe).run_maintenance()?;
        if has_poison {
            self.watch_crash_loop()?;
            self.cluster.faults.repair_hooks(&mut self.cluster.world);
        } else {
            self.watch_service()?;
        }
        Operator::new(self.cluster).constrain_all(&constraints);
        // A draining process expects to be killed. All brokers start again in the next phase.
        let draining = self
            .cluster
            .members()
            .sessions()
            .values()
            .filter(|info| info.draining);
        drained.extend(draining.map(|info| info.broker.clone()));
        drained.iter().for_each(|broker| self.cluster.crash(broker));
        Ok(())
    }

    /// Stops the operator and the balancer. Clients slow down, or in half of the runs stop too.
    fn stop_operator(&mut self) {
        let cluster = &mut *self.cluster;
        let ttl = cluster.world.config.session_ttl;
        let clients_ask = cluster.world.rng.per_mille(500);
        if let Some(workload) = &mut cluster.workload {
            workload.clients_every = Span {
                min: ttl / 10,
                max: ttl / 2,
            };
        }
        cluster.world.queue.retain(|event| match event {
            Event::Operate | Event::Balance | Event::Planned(..) => false,
            Event::NewRequest => clients_ask,
            _ => true,
        });
    }

    /// Chooses the brokers that become healthy: one at random, and each other with a probability of
    /// `per_mille` in 1,000. The first choice is drawn once more if it is the leader.
    fn draw_healthy(&mut self, per_mille: u64) -> BTreeSet<BrokerId> {
        let cluster = &mut *self.cluster;
        let leader = cluster
            .members()
            .leader_holder()
            .map(|(_, holder)| holder.broker);
        let mut brokers: Vec<BrokerId> = cluster.world.brokers.keys().cloned().collect();
        let mut first = cluster.world.rng.pick(&brokers).cloned();
        if first == leader {
            first = cluster.world.rng.pick(&brokers).cloned();
        }
        brokers.retain(|_| cluster.world.rng.per_mille(per_mille));
        brokers.into_iter().chain(first).collect()
    }

    /// Advances time until the cluster has been undisturbed for longer than a failover or a command can
    /// take, and every wanted bundle with a healthy broker has been served since. Fails if service is
    /// late or interrupted, or if a broker that cannot read the log stays ready or leads.
    ///
    /// The bundles need not be served at the same moment. A drained broker keeps trying to hand its
    /// bundles over, so if all other brokers hang, some of many bundles are always on their way.
    fn watch_service(&mut self) -> Result<(), Box<Failure>> {
        let config = self.cluster.world.config.clone();
        let mut watch = Orphans::bound(&config).max(config.command_limit) + config.session_ttl * 2;
        if self.cluster.world.rng.per_mille(100) {
            // Long enough for a bundle to hang on every broker in turn.
            watch +=
                config.hook_limit * u32::try_from(self.cluster.world.brokers.len()).unwrap_or(0);
        }
        let began = self.cluster.now();
        let mut settled = Vec::new();
        let unread = self.cluster.members().newest();
        loop {
            self.cluster
                .advance_observed(config.session_ttl, self.observe)?;
            let stable_since = self.cluster.checkers.undisturbed_since();
            let stable_for = self.cluster.now().since(stable_since);
            let oldest_outage = self.cluster.checkers.check_availability(
                &self.cluster.world,
                &self.cluster.faults,
                stable_since,
            );
            let oldest_outage =
                oldest_outage.map_err(|violation| self.cluster.failure(violation))?;
            // Within the command timeout, earlier commands may still move bundles.
            if stable_for > config.command_limit {
                let result = self.check_still_served(&settled);
                self.cluster.checkers.record_violation(result);
                settled = self.settled_bundles();
            } else {
                settled.clear();
            }
            if stable_for >= watch
                && oldest_outage.is_none_or(|since| since > stable_since.after(watch))
            {
                break;
            }
        }
        // These processes know from the member list that they lag behind the log.
        let is_behind =
            |node: &&Node| node.link.tail_cut == NEVER && node.protocol.table().next() <= unread;
        let leader = self
            .cluster
            .members()
            .leader_holder()
            .map(|(_, holder)| holder.broker);
        let mut behind = self
            .cluster
            .world
            .running_nodes()
            .into_iter()
            .filter(is_behind)
            .map(|node| node.broker.clone());
        if let Some(broker) =
            behind.find(|broker| self.cluster.is_ready(broker) || leader.as_ref() == Some(broker))
        {
            let waited = self.cluster.now().since(began);
            self.cluster
                .checkers
                .record_violation(Err(Violation::ReadyWithoutLog { broker, waited }));
        }
        self.cluster.run_result()
    }

    /// Returns the bundles that must stay served, each with its owner. A bundle qualifies if it is
    /// not being moved or split, and its owner is healthy, is not draining and runs no hook.
    fn settled_bundles(&self) -> Vec<(BundleId, BrokerId)> {
        let cluster = &*self.cluster;
        let running = cluster.world.running_nodes();
        let table = cluster.table();
        let settled = cluster.checkers.wanted().filter_map(|bundle| {
            let node = cluster.service().server_of(&running, bundle)?;
            let is_settled = table.get(bundle)?.record.state() == State::Owned
                && table.offer(bundle).is_none()
                && node.hooks.is_empty()
                && node.protocol.is_destination(&node.broker)
                && cluster.service().can_be_served(&[node], bundle);
            is_settled.then(|| (bundle.clone(), node.broker.clone()))
        });
        settled.collect()
    }

    fn check_still_served(&self, settled: &[(BundleId, BrokerId)]) -> Result<(), Violation> {
        let cluster = &*self.cluster;
        let running = cluster.world.running_nodes();
        let is_lost = |(bundle, broker): &&(BundleId, BrokerId)| {
            cluster.is_mine(broker, bundle).is_none()
                && cluster.service().can_be_served(&running, bundle)
        };
        match settled.iter().find(is_lost).cloned() {
            Some((bundle, broker)) => Err(Violation::Interrupted { broker, bundle }),
            None => Ok(()),
        }
    }

    /// Makes one bundle crash every process that acquires it, and checks that the other bundles are
    /// served at least [`SERVED_PERCENT_MIN`] percent of the time.
    fn watch_crash_loop(&mut self) -> Result<(), Box<Failure>> {
        let wanted: Vec<BundleId> = self.cluster.checkers.wanted().cloned().collect();
        let Some(bundle) = self.cluster.world.rng.pick(&wanted).cloned() else {
            return self.watch_service();
        };
        let fault = HookFault::crashes().in_hook(HookKind::Acquire);
        self.cluster.break_hooks(fault.for_keys_of(bundle.clone()));
        if let Some(owner) = self.cluster.owner(&bundle).cloned() {
            self.cluster.crash(&owner);
            self.cluster
                .world
                .queue
                .schedule_at(Tick::ZERO, Event::Start(owner));
        }
        let ttl = self.cluster.world.config.session_ttl;
        self.cluster
            .advance_observed(ttl * CRASH_LOOP_GRACE, self.observe)?;
        let mut samples = 0;
        let mut served = 0;
        for _ in 0..CRASH_LOOP_MEASURED {
            self.cluster.advance_observed(ttl, self.observe)?;
            let running = self.cluster.world.running_nodes();
            for other in self.cluster.checkers.wanted() {
                if self.cluster.service().can_be_served(&running, other) {
                    samples += 1;
                    served +=
                        u64::from(self.cluster.service().server_of(&running, other).is_some());
                }
            }
        }
        let percent = (100 * served).checked_div(samples).unwrap_or(100);
        // Protocol version 1 can neither cancel a split nor count its crashes.
        let is_exempt = self.cluster.table().facts().rules_version < OFFERS_SINCE
            && Row::state_of(self.cluster.table().get(&bundle)) == State::Splitting;
        if percent < SERVED_PERCENT_MIN && !is_exempt {
            self.cluster
                .checkers
                .record_violation(Err(Violation::CrashLoop { bundle, percent }));
        }
        self.cluster.run_result()
    }
}
