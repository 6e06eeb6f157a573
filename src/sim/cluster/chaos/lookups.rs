//! The last check of a run: in a quiescent cluster, a lookup assigns a free bundle at once.

use crate::ids::{BrokerId, BundleId};
use crate::protocol::signals::apply_undrains;
use crate::protocol::{Action, Answer, Request, Ticket};
use crate::sim::cluster::api::failure::Failure;
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::checkers::Violation;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::rng::Span;
use crate::state::{Phase, State};
use std::time::Duration;

/// How many bundles are tried.
const BUNDLES_MAX: usize = 4;

/// The maximum number of attempts. An attempt proves nothing if a broker joins or leaves during it.
const TRIES_MAX: usize = 8;

impl SimulatedCluster {
    /// Unloads a few bundles, and looks them up at all brokers while their owners are releasing
    /// them. Each lookup must cause the new assignment itself, and must not wait for another
    /// lookup.
    pub(in crate::sim) fn check_service(
        &mut self,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<(), Box<Failure>> {
        for _ in 0..TRIES_MAX {
            let began = self.now().after(Duration::from_nanos(1));
            self.advance_observed(Duration::from_millis(1), observe)?;
            let asked = self.unload_and_locate(observe)?;
            self.advance_observed(self.config.lookup_limit, observe)?;
            if !self.orphans.is_stable_since(began) {
                continue;
            }
            for (ticket, broker, bundle) in asked {
                let answer = self.outcome(ticket);
                if !matches!(answer, Some(Outcome::Answered(Answer::Served { .. }))) {
                    let answer = answer.cloned();
                    return Err(Box::new(self.failure(Violation::NotServed {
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

    fn unload_and_locate(
        &mut self,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<Vec<(Ticket, BrokerId, BundleId)>, Box<Failure>> {
        let mut asked = Vec::new();
        let ready: Vec<BrokerId> = self.running_brokers().cloned().collect();
        let ready: Vec<BrokerId> = (ready.into_iter())
            .filter(|broker| self.is_ready(broker) && self.is_candidate(broker))
            .collect();
        for bundle in self.owned_bundles() {
            if let Some(broker) = self.rng.pick(&ready) {
                let request = Request::Bundle {
                    bundle: bundle.clone(),
                    expected: None,
                    action: Action::Unload,
                };
                let broker = broker.clone();
                self.ask_and_forget(&broker, request);
            }
            let pause = self.rng.between(Span::millis(0, 100));
            self.advance_observed(pause, observe)?;
            for broker in &ready {
                let request = Request::Locate {
                    namespace: bundle.namespace().clone(),
                    key: bundle.range().lower(),
                };
                let ticket = self.ask(broker, request);
                asked.push((ticket, broker.clone(), bundle.clone()));
            }
        }
        Ok(asked)
    }

    /// Whether a broker may get bundles.
    fn is_candidate(&self, broker: &BrokerId) -> bool {
        let members = apply_undrains(self.members().clone(), self.table());
        let mut sessions = members.sessions().values();
        sessions.any(|info| info.broker == *broker && !info.draining)
    }

    fn owned_bundles(&self) -> Vec<BundleId> {
        let namespaces = &self.table().facts().namespaces;
        let rows = self.table().rows().filter(|(bundle, row)| {
            row.record.state() == State::Owned
                && namespaces.get(bundle.namespace()) == Some(&Phase::Live)
        });
        let bundles = rows.map(|(bundle, _)| bundle.clone());
        bundles.take(BUNDLES_MAX).collect()
    }

    pub(in crate::sim) fn advance_observed(
        &mut self,
        time: Duration,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<(), Box<Failure>> {
        self.advance_until(time, |cluster| {
            observe(cluster);
            false
        })?;
        Ok(())
    }
}
