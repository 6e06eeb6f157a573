//! Hooks of embedders, and how simulated hooks behave.

use super::application::Application;
use crate::channel::{Completion, Dispatch, HookCall, HookReport, OwnershipHandler};
use crate::ids::BrokerId;
use crate::pending::{self, Completer, Pending};
use crate::protocol::{Config, HookEnd, HookId, Protocol};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::rng::Span;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

/// How a broker's hooks behave.
#[derive(Clone, Copy, Debug)]
pub struct HookPlan {
    /// How long one takes.
    pub takes: Span,
    /// The failure rate, per thousand calls.
    pub failing_per_mille: u64,
}

impl HookPlan {
    /// Whether such hooks may delay a failover beyond its bound.
    pub(in crate::sim) fn is_faulty(&self) -> bool {
        self.failing_per_mille > 0 || self.takes.max > Duration::from_secs(1)
    }
}

/// Creates the hooks of one process.
pub(in crate::sim) type MakeHandler = Box<dyn FnMut() -> Arc<dyn OwnershipHandler> + Send>;

/// Creates the hooks and the jobs of one process.
pub(in crate::sim) type Configure = Box<dyn FnMut(&Config) -> Dispatch + Send>;

/// A hook of a process.
type Run = (NodeId, HookId);

/// How a hook of a process ended.
type Ended = (NodeId, HookId, HookEnd);

/// The embedder's hooks of each running process, and the calls that have not completed.
pub(in crate::sim) struct Handlers {
    makers: BTreeMap<BrokerId, MakeHandler>,
    pub(in crate::sim) configurations: BTreeMap<BrokerId, Configure>,
    running: BTreeMap<NodeId, Arc<dyn OwnershipHandler>>,
    pub(in crate::sim) applications: BTreeMap<NodeId, Application>,
    /// The future of an async hook is dropped when its entry is removed.
    open: BTreeMap<Run, Completer<()>>,
    sender: Sender<Ended>,
    results: Receiver<Ended>,
    /// The heartbeats of hooks.
    heartbeats: (Sender<Run>, Receiver<Run>),
}

impl Handlers {
    pub(in crate::sim) fn new(
        makers: BTreeMap<BrokerId, MakeHandler>,
        configurations: BTreeMap<BrokerId, Configure>,
    ) -> Self {
        let (sender, results) = mpsc::channel();
        Self {
            makers,
            running: BTreeMap::new(),
            configurations,
            applications: BTreeMap::new(),
            open: BTreeMap::new(),
            sender,
            results,
            heartbeats: mpsc::channel(),
        }
    }

    /// Creates new hooks for a process that starts.
    pub(in crate::sim) fn start(&mut self, id: NodeId, protocol: &Protocol, config: &Config) {
        if let Some(configure) = self.configurations.get_mut(protocol.broker()) {
            let application = Application::new(configure(config), protocol);
            self.running.insert(id, Arc::clone(&application.hooks) as _);
            self.applications.insert(id, application);
        } else if let Some(make) = self.makers.get_mut(protocol.broker()) {
            self.running.insert(id, make());
        }
    }

    /// Whether a process runs an embedder's hooks.
    pub(in crate::sim) fn has_handler(&self, id: NodeId) -> bool {
        self.running.contains_key(&id)
    }

    /// What a process announces when it registers.
    pub(in crate::sim) fn metadata(&self, id: NodeId) -> String {
        let application = self.applications.get(&id);
        application.map_or_else(String::new, |application| {
            application.hooks.metadata.to_string()
        })
    }

    /// Drops the hooks and the tasks of a process that has ended.
    pub(in crate::sim) fn on_exit(&mut self, id: NodeId) {
        self.running.remove(&id);
        self.applications.remove(&id);
        self.open.retain(|(node, _), _| *node != id);
    }

    /// Drops the future of an overdue hook, and ignores its result.
    pub(in crate::sim) fn cancel(&mut self, id: NodeId, hook: HookId) {
        self.open.remove(&(id, hook));
    }

    /// Calls the embedder's hook. Returns `false` if this process has no handler.
    pub(in crate::sim) fn call(&mut self, id: NodeId, call: &HookCall) -> bool {
        let Some(handler) = self.running.get(&id) else {
            return false;
        };
        call.make(&**handler, |run, _, _| {
            let (completer, cancelled) = pending::channel();
            self.open.insert((id, run), completer);
            let sender = self.sender.clone();
            let heartbeats = self.heartbeats.0.clone();
            Completion::new(Report {
                run: (id, run),
                sender,
                heartbeats,
                cancelled,
            })
        });
        if let Some(application) = self.applications.get_mut(&id) {
            application.adopt_spawned();
        }
        true
    }

    /// As [`Self::call`], for a hook whose result a fault has decided.
    pub(in crate::sim) fn call_and_ignore(&mut self, id: NodeId, call: &HookCall) {
        if let (true, HookCall::Hook(run, _)) = (self.call(id, call), call) {
            self.open.remove(&(id, *run));
        }
    }

    /// The next hook that has sent a heartbeat.
    pub(in crate::sim) fn next_heartbeat(&self) -> Option<Run> {
        self.heartbeats.1.try_recv().ok()
    }

    /// The next result of a process that still runs.
    pub(in crate::sim) fn next_result(&mut self) -> Option<Ended> {
        while let Ok((id, run, result)) = self.results.try_recv() {
            if self.open.remove(&(id, run)).is_some() {
                return Some((id, run, result));
            }
        }
        None
    }

    /// Whether a call has not completed.
    pub(in crate::sim) fn has_pending_calls(&self) -> bool {
        !self.open.is_empty()
    }
}

impl fmt::Debug for Handlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = f.debug_struct("Handlers");
        text.field("open", &self.open.keys())
            .finish_non_exhaustive()
    }
}

/// Forwards a hook's progress and result, unless the cluster was dropped.
struct Report {
    run: Run,
    sender: Sender<Ended>,
    heartbeats: Sender<Run>,
    cancelled: Pending<()>,
}

impl HookReport for Report {
    fn progress(&self) {
        let _ = self.heartbeats.send(self.run);
    }

    fn overdue(&self) -> Option<Pending<()>> {
        Some(self.cancelled.clone())
    }

    fn end(&self, end: HookEnd) {
        let (id, run) = self.run;
        let _ = self.sender.send((id, run, end));
    }
}
