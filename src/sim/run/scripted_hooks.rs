//! Hooks with the delays and faults that a scenario describes.

use crate::channel::{Completion, OwnershipHandler};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence};
use crate::planner::AvoidReason;
use crate::protocol::Origin;
use crate::sim::load::SyntheticHooks;
use crate::sync::Mutex;
use std::sync::Arc;

/// Simulates the `prepare` and `acquire` hooks of all brokers, with the scenario's delays and
/// faults. A call stays pending until [`advance`](Self::advance) completes it.
#[derive(Debug)]
pub(super) struct ScriptedHooks {
    script: Vec<SyntheticHooks>,
    pub(super) round: u32,
    /// Guards the calls that `advance` has not seen yet.
    new: Arc<Mutex<Vec<Call>>>,
    /// The hook calls that have not ended, each with its start time.
    running: Vec<(Tick, Call)>,
}

#[derive(Debug)]
struct Call {
    broker: BrokerId,
    is_prepare: bool,
    done: Completion,
}

/// The ownership handler of one broker, which queues its `prepare` and `acquire` calls for
/// [`ScriptedHooks`] to complete.
#[derive(Clone)]
pub(super) struct Handler {
    broker: BrokerId,
    calls: Arc<Mutex<Vec<Call>>>,
}

impl ScriptedHooks {
    pub(super) fn new(script: Vec<SyntheticHooks>) -> Self {
        Self {
            script,
            round: 0,
            new: Arc::default(),
            running: Vec::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.script.is_empty()
    }

    /// Returns whether the scenario makes `acquire` fail or hang on any broker, in any round.
    pub(super) fn disturbs_acquire(&self) -> bool {
        let mut faults = self.script.iter().filter_map(|hooks| hooks.fault);
        faults.any(|fault| matches!(fault, AvoidReason::AcquireFails | AvoidReason::AcquireHangs))
    }

    pub(super) fn handler(&self, broker: &BrokerId) -> Handler {
        Handler {
            broker: broker.clone(),
            calls: Arc::clone(&self.new),
        }
    }

    /// Completes or fails the hook calls that are due, and returns whether there were any. A
    /// hanging call stays pending until its fault is over.
    pub(super) fn advance(&mut self, now: Tick) -> bool {
        let new = std::mem::take(&mut *self.new.lock());
        self.running.extend(new.into_iter().map(|call| (now, call)));
        let before = self.running.len();
        for (began, call) in std::mem::take(&mut self.running) {
            let script = self.script.iter();
            let mut script = script.filter(|hooks| hooks.applies(&call.broker, self.round));
            let takes = script.clone().map(|hooks| hooks.prepare_time).max();
            let is_early = now.since(began) < takes.unwrap_or_default();
            match (call.is_prepare, script.find_map(|hooks| hooks.fault)) {
                (true, _) if is_early => self.running.push((began, call)),
                (true, Some(AvoidReason::PrepareHangs))
                | (false, Some(AvoidReason::AcquireHangs)) => {
                    self.running.push((began, call));
                }
                (true, Some(AvoidReason::PrepareFails))
                | (false, Some(AvoidReason::AcquireFails)) => {
                    call.done.fail("fault injected by the scenario");
                }
                _ => call.done.done(),
            }
        }
        self.running.len() < before
    }
}

impl Handler {
    fn call(&self, is_prepare: bool, done: Completion) {
        self.calls.lock().push(Call {
            broker: self.broker.clone(),
            is_prepare,
            done,
        });
    }
}

impl OwnershipHandler for Handler {
    fn prepare(&self, _: &BundleId, _: &Origin, done: Completion) {
        self.call(true, done);
    }

    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        self.call(false, done);
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}
