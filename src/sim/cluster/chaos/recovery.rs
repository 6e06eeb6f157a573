//! The third phase of a chaos run: all faults end, the cluster becomes quiescent, and a lookup
//! assigns a free bundle at once.

use crate::ids::{BrokerId, BundleId};
use crate::protocol::signals::apply_undrains;
use crate::protocol::{Action, Answer, Request, Ticket};
use crate::sim::cluster::api::failure::Failure;
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::checkers::Violation;
use crate::sim::cluster::faults::injection::Injector;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::cluster::workload::operator::Operator;
use crate::sim::rng::Span;
use crate::state::{Phase, State};
use std::time::Duration;

/// The maximum number of bundles that are unloaded and looked up again to test a recovered cluster.
const BUNDLES_MAX: usize = 4;

/// The maximum number of attempts to test lookups in a recovered cluster. An attempt proves nothing
/// if a broker joins or leaves during it.
const TRIES_MAX: usize = 8;

/// The phase of a chaos run that ends all faults, and checks that the cluster recovers.
pub(in crate::sim) struct Recovery<'a> {
    cluster: &'a mut SimulatedCluster,
    /// A callback that is called after each simulated event.
    observe: &'a mut dyn FnMut(&SimulatedCluster),
}

impl<'a> Recovery<'a> {
    pub(in crate::sim) fn new(
        cluster: &'a mut SimulatedCluster,
        observe: &'a mut dyn FnMut(&SimulatedCluster),
    ) -> Self {
        Self { cluster, observe }
    }

    /// Ends the workload and the faults, restarts the brokers that are down, waits until the
    /// cluster is quiescent, and checks that lookups succeed. In half of the runs, one of several
    /// brokers is killed permanently first. Returns how long the cluster took to become quiescent.
    pub(in crate::sim) fn heal(&mut self) -> Result<Duration, Box<Failure>> {
        self.cluster.end_workload();
        self.cluster.end_faults();
        Operator::new(self.cluster).end_upgrade();
        if self.cluster.world.rng.per_mille(500) {
            Injector::new(self.cluster).take_down_random_broker();
        }
        for broker in self.cluster.world.brokers.keys() {
            let start = Event::Start(broker.clone());
            self.cluster.world.queue.schedule(Duration::ZERO, start);
        }
        let took = self.cluster.wait_until_quiescent(self.observe)?;
        self.check_service()?;
        Ok(took)
    }

    /// Unloads a few bundles, and looks them up at all brokers while their owners are releasing
    /// them. Each lookup must cause the new assignment itself, and must not wait for another
    /// lookup.
    fn check_service(&mut self) -> Result<(), Box<Failure>> {
        for _ in 0..TRIES_MAX {
            let began = self.cluster.now().after(Duration::from_nanos(1));
            self.cluster
                .advance_observed(Duration::from_millis(1), self.observe)?;
            let asked = self.unload_and_locate()?;
            self.cluster
                .advance_observed(self.cluster.world.config.lookup_limit, self.observe)?;
            if !self.cluster.checkers.is_stable_since(began) {
                continue;
            }
            for (ticket, broker, bundle) in asked {
                let answer = self.cluster.outcome(ticket);
                if !matches!(answer, Some(Outcome::Answered(Answer::Served { .. }))) {
                    let answer = answer.cloned();
                    return Err(Box::new(self.cluster.failure(Violation::NotServed {
                        broker,
                        bundle,
                        answer,
                    })));
                }
            }
            return Ok(());
        }
        Ok(())
    }

    fn unload_and_locate(&mut self) -> Result<Vec<(Ticket, BrokerId, BundleId)>, Box<Failure>> {
        let mut asked = Vec::new();
        let ready: Vec<BrokerId> = self.cluster.running_brokers().cloned().collect();
        let ready: Vec<BrokerId> = (ready.into_iter())
            .filter(|broker| self.cluster.is_ready(broker) && self.is_candidate(broker))
            .collect();
        for bundle in self.owned_bundles() {
            if let Some(broker) = self.cluster.world.rng.pick(&ready) {
                let request = Request::Bundle {
                    bundle: bundle.clone(),
                    expected: None,
                    action: Action::Unload,
                };
                let broker = broker.clone();
                self.cluster.ask_and_forget(&broker, request);
            }
            let pause = self.cluster.world.rng.between(Span::millis(0, 100));
            self.cluster.advance_observed(pause, self.observe)?;
            for broker in &ready {
                let request = Request::Locate {
                    namespace: bundle.namespace().clone(),
                    key: bundle.range().lower(),
                };
                let ticket = self.cluster.ask(broker, request);
                asked.push((ticket, broker.clone(), bundle.clone()));
            }
        }
        Ok(asked)
    }

    /// Returns whether a broker may receive bundles: it has a session and is not draining.
    fn is_candidate(&self, broker: &BrokerId) -> bool {
        let members = apply_undrains(self.cluster.members().clone(), self.cluster.table());
        let mut sessions = members.sessions().values();
        sessions.any(|info| info.broker == *broker && !info.draining)
    }

    fn owned_bundles(&self) -> Vec<BundleId> {
        let namespaces = &self.cluster.table().facts().namespaces;
        let rows = self.cluster.table().rows().filter(|(bundle, row)| {
            row.record.state() == State::Owned
                && namespaces.get(bundle.namespace()) == Some(&Phase::Live)
                && self
                    .cluster
                    .world
                    .servers_of(bundle.namespace())
                    .next()
                    .is_some()
        });
        let bundles = rows.map(|(bundle, _)| bundle.clone());
        bundles.take(BUNDLES_MAX).collect()
    }
}
