//! A cluster of the brokers a, b and c, whose hooks the test completes.

use crate::scene::{broker, cluster_with, own};
use deedbook::sim::{Builder, Delays, SimulatedCluster, Span};
use deedbook::{BrokerId, BundleId, Completion, Fence, Origin, OwnershipHandler};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause of a prepared handover in this cluster: the hooks `release` and `acquire`,
/// and two entries that each go to the log and to a reader, at 1 ms for each of these six steps.
pub(crate) const HANDOVER_PAUSE: Duration = Duration::from_millis(6);

/// The hooks of all brokers.
#[derive(Clone, Default)]
pub(crate) struct Hooks(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The calls so far, each as a broker and a hook, such as `b prepare`.
    calls: Vec<String>,
    origins: Vec<(BundleId, Origin)>,
    /// Calls with this suffix are held; all others are done at once.
    holds: Option<&'static str>,
    held: Vec<Completion>,
}

impl Hooks {
    /// Starts a cluster under protocol version 2, with one bundle for each of `owners`. Returns it
    /// with its hooks.
    pub(crate) fn cluster(owners: &[&str]) -> (SimulatedCluster, Self) {
        Self::cluster_with(SimulatedCluster::builder(1).rules(2), owners)
    }

    pub(crate) fn cluster_with(builder: Builder, owners: &[&str]) -> (SimulatedCluster, Self) {
        let hooks = Self::default();
        let one = Span::millis(1, 1);
        let mut builder = builder.delays(Delays {
            log: one,
            tail: one,
            hook: one,
            ..Delays::default()
        });
        for name in ["a", "b", "c"] {
            let hooks = hooks.clone();
            builder = builder.handled_by(broker(name), move || BrokerHooks(name, hooks.clone()));
        }
        let cluster = own(cluster_with(builder, &[]), owners);
        hooks.calls();
        (cluster, hooks)
    }

    pub(crate) fn hold(&self, calls: &'static str) {
        self.0.lock().holds = Some(calls);
    }

    /// Removes and returns the completions of the held hooks. Dropping one fails its hook.
    pub(crate) fn held(&self) -> Vec<Completion> {
        std::mem::take(&mut self.0.lock().held)
    }

    pub(crate) fn finish(&self) {
        self.held().into_iter().for_each(Completion::done);
    }

    /// The calls since the last time this was called.
    pub(crate) fn calls(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().calls)
    }

    pub(crate) fn origins(&self) -> Vec<(BundleId, Origin)> {
        self.0.lock().origins.clone()
    }
}

struct BrokerHooks(&'static str, Hooks);

impl BrokerHooks {
    fn call(&self, kind: &str, done: Option<Completion>) {
        let (call, mut state) = (format!("{} {kind}", self.0), self.1.0.lock());
        if state.holds.is_some_and(|held| call.ends_with(held)) {
            state.held.extend(done);
        } else if let Some(done) = done {
            done.done();
        }
        state.calls.push(call);
    }
}

impl OwnershipHandler for BrokerHooks {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        self.call("acquire", Some(done));
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        self.call("release", Some(done));
    }

    fn split(&self, _: &BundleId, _: Fence, _: &[BundleId], done: Completion) {
        self.call("split", Some(done));
    }

    fn prepare(&self, bundle: &BundleId, origin: &Origin, done: Completion) {
        self.1
            .0
            .lock()
            .origins
            .push((bundle.clone(), origin.clone()));
        self.call("prepare", Some(done));
    }

    fn cancel(&self, _: &BundleId) {
        self.call("cancel", None);
    }
}
