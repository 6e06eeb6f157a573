//! Calls the handlers that a test has supplied, and defines the duration and failure rate of
//! simulated hooks.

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

/// The simulated duration and failure rate of a broker's hooks.
#[derive(Clone, Copy, Debug)]
pub struct HookPlan {
    /// The range from which the duration of each hook call is drawn.
    pub takes: Span,
    /// How many of a thousand hook calls fail, on average. This has no effect on a broker with your
    /// own handler.
    pub failing_per_mille: u64,
}

impl HookPlan {
    /// Returns whether hooks may fail or take more than a second, and so may delay a failover
    /// beyond its time limit.
    pub(in crate::sim) fn is_faulty(&self) -> bool {
        self.failing_per_mille > 0 || self.takes.max > Duration::from_secs(1)
    }
}

/// Creates the hooks of one process.
pub(in crate::sim) type MakeHandler = Box<dyn FnMut() -> Arc<dyn OwnershipHandler> + Send>;

/// Creates the hooks and the jobs of one process.
pub(in crate::sim) type Configure = Box<dyn FnMut(&Config) -> Dispatch + Send>;

/// Identifies one hook call of one process.
type Run = (NodeId, HookId);

/// The result of a hook call, with the IDs of its process and of the call.
type Ended = (NodeId, HookId, HookEnd);

/// The user-supplied handler of each live process, and its hook calls that have not completed.
pub(in crate::sim) struct Handlers {
    makers: BTreeMap<BrokerId, MakeHandler>,
    pub(in crate::sim) configurations: BTreeMap<BrokerId, Configure>,
    running: BTreeMap<NodeId, Arc<dyn OwnershipHandler>>,
    pub(in crate::sim) applications: BTreeMap<NodeId, Application>,
    /// The hook calls that have not completed. Removing an entry cancels the future of an async
    /// hook.
    open: BTreeMap<Run, Completer<()>>,
    sender: Sender<Ended>,
    results: Receiver<Ended>,
    /// The channel on which running hooks report progress.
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

    /// Creates the handler and jobs of a new process, if the test has supplied any for its broker.
    pub(in crate::sim) fn start(&mut self, id: NodeId, protocol: &Protocol, config: &Config) {
        if let Some(configure) = self.configurations.get_mut(protocol.broker()) {
            let application = Application::new(configure(config), protocol);
            self.running.insert(id, Arc::clone(&application.hooks) as _);
            self.applications.insert(id, application);
        } else if let Some(make) = self.makers.get_mut(protocol.broker()) {
            self.running.insert(id, make());
        }
    }

    /// Returns whether a process has a user-supplied handler or jobs.
    pub(in crate::sim) fn has_handler(&self, id: NodeId) -> bool {
        self.running.contains_key(&id)
    }

    /// Returns the encoded metadata that a process announces when it registers. It is empty unless
    /// the process was configured with a channel's builder.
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

    /// Cancels an async hook that has exceeded its timeout: drops its future, and ignores its
    /// result.
    pub(in crate::sim) fn cancel(&mut self, id: NodeId, hook: HookId) {
        self.open.remove(&(id, hook));
    }

    /// Calls a hook of the process's user-supplied handler. Returns `false` if the process has no
    /// such handler.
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

    /// Calls a hook of the process's user-supplied handler and ignores its result, because an
    /// injected fault has already decided the outcome.
    pub(in crate::sim) fn call_and_ignore(&mut self, id: NodeId, call: &HookCall) {
        if let (true, HookCall::Hook(run, _)) = (self.call(id, call), call) {
            self.open.remove(&(id, *run));
        }
    }

    /// Takes the next queued progress report, and returns the hook call that sent it, or `None` if
    /// there is none.
    pub(in crate::sim) fn next_heartbeat(&self) -> Option<Run> {
        self.heartbeats.1.try_recv().ok()
    }

    /// Takes the next queued hook result, if any. Skips the results of cancelled hooks and of
    /// processes that have exited.
    pub(in crate::sim) fn next_result(&mut self) -> Option<Ended> {
        while let Ok((id, run, result)) = self.results.try_recv() {
            if self.open.remove(&(id, run)).is_some() {
                return Some((id, run, result));
            }
        }
        None
    }

    /// Returns whether any hook call of a user-supplied handler has not completed.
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

/// Forwards the progress reports and the result of one hook call to the simulated cluster. They are
/// discarded if the cluster has been dropped.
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
