//! Hooks of embedders, and how simulated hooks behave.

use super::node_id::NodeId;
use crate::channel::{Completion, HookCall, HookReport, OwnershipHandler};
use crate::ids::BrokerId;
use crate::protocol::{HookEnd, HookId};
use crate::sim::dice::Span;
use std::collections::{BTreeMap, BTreeSet};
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
    /// Whether brokers with such hooks may miss the time in which bundles find an owner.
    pub(super) fn is_troubled(&self) -> bool {
        self.failing_per_mille > 0 || self.takes.max > Duration::from_secs(1)
    }
}

/// Makes the hooks of one process.
pub(super) type MakeHandler = Box<dyn FnMut() -> Arc<dyn OwnershipHandler> + Send>;

/// A hook of a process.
type Run = (NodeId, HookId);

/// How a hook of a process ended.
type Ended = (NodeId, HookId, HookEnd);

/// The embedder's hooks of each running process, and the calls that have not completed.
pub(super) struct Handlers {
    makers: BTreeMap<BrokerId, MakeHandler>,
    running: BTreeMap<NodeId, Arc<dyn OwnershipHandler>>,
    open: BTreeSet<(NodeId, HookId)>,
    sender: Sender<Ended>,
    results: Receiver<Ended>,
    /// The heartbeats of hooks.
    signs: (Sender<Run>, Receiver<Run>),
}

impl Handlers {
    pub(super) fn new(makers: BTreeMap<BrokerId, MakeHandler>) -> Self {
        let (sender, results) = mpsc::channel();
        Self {
            makers,
            running: BTreeMap::new(),
            open: BTreeSet::new(),
            sender,
            results,
            signs: mpsc::channel(),
        }
    }

    /// Makes new hooks for a process that starts.
    pub(super) fn start(&mut self, id: NodeId, broker: &BrokerId) {
        if let Some(make) = self.makers.get_mut(broker) {
            self.running.insert(id, make());
        }
    }

    /// Drops the hooks of a process that has ended.
    pub(super) fn gone(&mut self, id: NodeId) {
        self.running.remove(&id);
        self.open.retain(|(node, _)| *node != id);
    }

    /// Calls a hook, if this process has hooks of an embedder; says whether it has.
    pub(super) fn call(&mut self, id: NodeId, call: &HookCall) -> bool {
        let Some(handler) = self.running.get(&id) else {
            return false;
        };
        call.make(&**handler, |run, _, _| {
            self.open.insert((id, run));
            let (sender, signs) = (self.sender.clone(), self.signs.0.clone());
            Completion::new(Report {
                run: (id, run),
                sender,
                signs,
            })
        });
        true
    }

    /// As [`Self::call`], for a hook whose result a fault has decided.
    pub(super) fn call_and_ignore(&mut self, id: NodeId, call: &HookCall) {
        if let (true, HookCall::Hook(run, _)) = (self.call(id, call), call) {
            self.open.remove(&(id, *run));
        }
    }

    /// The next hook that has sent a heartbeat.
    pub(super) fn next_sign(&self) -> Option<Run> {
        self.signs.1.try_recv().ok()
    }

    /// The next result of a process that still runs.
    pub(super) fn next_result(&mut self) -> Option<Ended> {
        while let Ok((id, run, result)) = self.results.try_recv() {
            if self.open.remove(&(id, run)) {
                return Some((id, run, result));
            }
        }
        None
    }

    /// Whether a call has not completed.
    pub(super) fn are_open(&self) -> bool {
        !self.open.is_empty()
    }
}

impl fmt::Debug for Handlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = f.debug_struct("Handlers");
        text.field("open", &self.open).finish_non_exhaustive()
    }
}

/// Passes on what a hook reports, unless the cluster is gone.
struct Report {
    run: Run,
    sender: Sender<Ended>,
    signs: Sender<Run>,
}

impl HookReport for Report {
    fn progress(&self) {
        let _ = self.signs.send(self.run);
    }

    fn end(&self, end: HookEnd) {
        let (id, run) = self.run;
        let _ = self.sender.send((id, run, end));
    }
}
