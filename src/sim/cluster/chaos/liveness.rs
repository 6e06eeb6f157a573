//! The phase of a chaos run in which faults never end.
//!
//! Some brokers become healthy, and the faults of the others become permanent. The operator drains,
//! restarts and constrains a few, and then leaves the cluster alone. Healing every fault first
//! would hide the outages that only an operator could end.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::sim::cluster::api::failure::Failure;
use crate::sim::cluster::broker::node::Node;
use crate::sim::cluster::checkers::{Orphans, Violation};
use crate::sim::cluster::faults::broken_hooks::NEVER;
use crate::sim::cluster::faults::hook_fault::{HookFault, HookKind};
use crate::sim::cluster::faults::kinds::FaultKind;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::rng::Span;
use crate::state::{OFFERS_SINCE, Row, State};
use std::collections::BTreeSet;

/// How long a bundle may crash its brokers before the other bundles must be served, in session
/// TTLs.
const CRASH_LOOP_GRACE: u32 = 30;

/// For how many session TTLs their availability is then measured.
const CRASH_LOOP_MEASURED: u32 = 60;

/// How much of that time they must be served.
const SERVED_PERCENT_MIN: u64 = 90;

impl SimulatedCluster {
    /// Makes faults permanent, and checks that every wanted bundle with a healthy broker is served
    /// within the availability bound and stays served. Undoes the operator's changes afterwards.
    pub(in crate::sim) fn check_liveness(
        &mut self,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<(), Box<Failure>> {
        let kinds = self
            .faults
            .take()
            .map(|faults| faults.kinds)
            .unwrap_or_default();
        let constraints = self.config.constraints.clone();
        self.stop_operator();
        // Combined with other faults, each crash would cost a visit to every broken broker.
        let has_poison = kinds.contains(&FaultKind::Crash) && self.rng.per_mille(150);
        if has_poison {
            self.repair_hooks();
        }
        let healthy = self.draw_healthy(if has_poison { 1_000 } else { 400 });
        self.trace_operator(format_args!("faults are permanent, except on {healthy:?}"));
        self.make_faults_permanent(healthy, &kinds);
        self.end_upgrade();
        for broker in self.brokers.keys() {
            self.queue
                .schedule_at(Tick::ZERO, Event::Start(broker.clone()));
        }
        let mut drained = self.run_maintenance(observe)?;
        if has_poison {
            self.watch_crash_loop(observe)?;
            self.repair_hooks();
        } else {
            self.watch_service(observe)?;
        }
        self.constrain_all(&constraints);
        // A draining process expects to be killed. All brokers start again in the next phase.
        let draining = self
            .members()
            .sessions()
            .values()
            .filter(|info| info.draining);
        drained.extend(draining.map(|info| info.broker.clone()));
        drained.iter().for_each(|broker| self.crash(broker));
        Ok(())
    }

    /// Stops the operator and the balancer. Clients slow down, or in half of the runs stop too.
    fn stop_operator(&mut self) {
        let (ttl, clients_ask) = (self.config.session_ttl, self.rng.per_mille(500));
        if let Some(workload) = &mut self.workload {
            workload.clients_every = Span {
                min: ttl / 10,
                max: ttl / 2,
            };
        }
        self.queue.retain(|event| match event {
            Event::Operate | Event::Balance | Event::Planned(..) => false,
            Event::NewRequest => clients_ask,
            _ => true,
        });
    }

    /// Draws one healthy broker, and a share of the others. The first is rarely the leader.
    fn draw_healthy(&mut self, per_mille: u64) -> BTreeSet<BrokerId> {
        let leader = self
            .members()
            .leader_holder()
            .map(|(_, holder)| holder.broker);
        let mut brokers: Vec<BrokerId> = self.brokers.keys().cloned().collect();
        let mut first = self.rng.pick(&brokers).cloned();
        if first == leader {
            first = self.rng.pick(&brokers).cloned();
        }
        brokers.retain(|_| self.rng.per_mille(per_mille));
        brokers.into_iter().chain(first).collect()
    }

    /// Runs until all that can be served is served, and the cluster has been undisturbed for longer
    /// than a failover and a command take.
    fn watch_service(&mut self, observe: &mut dyn FnMut(&Self)) -> Result<(), Box<Failure>> {
        let config = self.config.clone();
        let mut watch = Orphans::bound(&config).max(config.command_limit) + config.session_ttl * 2;
        if self.rng.per_mille(100) {
            // Long enough for a bundle to hang on every broker in turn.
            watch += config.hook_limit * u32::try_from(self.brokers.len()).unwrap_or(0);
        }
        let (began, mut settled) = (self.now(), Vec::new());
        let unread = self.members().newest();
        loop {
            self.advance_observed(config.session_ttl, observe)?;
            let stable_since = self.availability.disturbed();
            let stable_for = self.now().since(stable_since);
            let waiting = self.check_availability(stable_since);
            let waiting = waiting.map_err(|violation| self.failure(violation))?;
            // Until then, earlier commands may still move bundles.
            if stable_for > config.command_limit {
                let result = self.check_still_served(&settled);
                self.record_violation(result);
                settled = self.settled_bundles();
            } else {
                settled.clear();
            }
            if waiting == 0 && stable_for >= watch {
                break;
            }
        }
        // These processes know from the member list that they lag behind the log.
        let is_behind =
            |node: &&Node| node.link.tail_cut == NEVER && node.protocol.table().next() <= unread;
        let leader = self
            .members()
            .leader_holder()
            .map(|(_, holder)| holder.broker);
        let mut behind = self
            .running_nodes()
            .into_iter()
            .filter(is_behind)
            .map(|node| node.broker.clone());
        if let Some(broker) =
            behind.find(|broker| self.is_ready(broker) || leader.as_ref() == Some(broker))
        {
            let waited = self.now().since(began);
            self.record_violation(Err(Violation::ReadyWithoutLog { broker, waited }));
        }
        self.run_result()
    }

    /// The bundles that nothing may interrupt, with their brokers: these are healthy and not
    /// draining, and no change is in progress.
    fn settled_bundles(&self) -> Vec<(BundleId, BrokerId)> {
        let (running, table) = (self.running_nodes(), self.table());
        let settled = self.availability.wanted().filter_map(|bundle| {
            let node = self.server_of(&running, bundle)?;
            let is_settled = table.get(bundle)?.record.state() == State::Owned
                && table.offer(bundle).is_none()
                && node.hooks.is_empty()
                && node.protocol.is_destination(&node.broker)
                && self.can_be_served(&[node], bundle);
            is_settled.then(|| (bundle.clone(), node.broker.clone()))
        });
        settled.collect()
    }

    fn check_still_served(&self, settled: &[(BundleId, BrokerId)]) -> Result<(), Violation> {
        let running = self.running_nodes();
        let is_lost = |(bundle, broker): &&(BundleId, BrokerId)| {
            self.is_mine(broker, bundle).is_none() && self.can_be_served(&running, bundle)
        };
        match settled.iter().find(is_lost).cloned() {
            Some((bundle, broker)) => Err(Violation::Interrupted { broker, bundle }),
            None => Ok(()),
        }
    }

    /// Lets one bundle kill every process that acquires it, and measures the service of the others.
    fn watch_crash_loop(&mut self, observe: &mut dyn FnMut(&Self)) -> Result<(), Box<Failure>> {
        let wanted: Vec<BundleId> = self.availability.wanted().cloned().collect();
        let Some(bundle) = self.rng.pick(&wanted).cloned() else {
            return self.watch_service(observe);
        };
        let fault = HookFault::crashes().in_hook(HookKind::Acquire);
        self.break_hooks(fault.for_keys_of(bundle.clone()));
        if let Some(owner) = self.owner(&bundle).cloned() {
            self.crash(&owner);
            self.queue.schedule_at(Tick::ZERO, Event::Start(owner));
        }
        let ttl = self.config.session_ttl;
        self.advance_observed(ttl * CRASH_LOOP_GRACE, observe)?;
        let (mut samples, mut served) = (0, 0);
        for _ in 0..CRASH_LOOP_MEASURED {
            self.advance_observed(ttl, observe)?;
            let running = self.running_nodes();
            for other in self.availability.wanted() {
                if self.can_be_served(&running, other) {
                    samples += 1;
                    served += u64::from(self.server_of(&running, other).is_some());
                }
            }
        }
        let percent = (100 * served).checked_div(samples).unwrap_or(100);
        // Protocol version 1 can neither cancel a split nor count its crashes.
        let is_exempt = self.table().facts().rules_version < OFFERS_SINCE
            && Row::state_of(self.table().get(&bundle)) == State::Splitting;
        if percent < SERVED_PERCENT_MIN && !is_exempt {
            self.record_violation(Err(Violation::CrashLoop { bundle, percent }));
        }
        self.run_result()
    }
}
