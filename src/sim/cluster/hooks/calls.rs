//! The hooks of a process, from their call to their end.

use super::running_hook::RunningHook;
use crate::channel::HookCall;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, SessionToken};
use crate::protocol::{self, Hook, HookEnd, HookId, Preparation};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::GroundTruth;
use crate::sim::cluster::faults::hook_fault::HookKind;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use std::time::Duration;

impl GroundTruth for SimulatedCluster {
    fn broker(&self, node: NodeId) -> &BrokerId {
        &self.node(node).broker
    }

    fn clock(&self, node: NodeId) -> Tick {
        self.node(node).clock.local(self.now())
    }

    fn is_alive(&self, session: SessionToken) -> bool {
        self.members().is_alive(session)
    }
}

impl SimulatedCluster {
    /// A process calls `acquire`, `split` or `release`.
    pub(in crate::sim) fn run_hook(&mut self, id: NodeId, hook: HookId, what: &Hook) {
        let broker = self.node(id).broker.clone();
        let result = self.hooks.on_call(id, &broker, what);
        self.record_violation(result);
        if let Hook::Acquire { bundle, fence } = what {
            let session = self.node(id).protocol.session();
            let session = session.map(|holder| holder.session).unwrap_or_default();
            let result = self.handovers.check_acquire(id, bundle, *fence, self);
            self.record_violation(result);
            self.handovers.on_acquire(id, bundle, *fence, session);
        }
        let running = RunningHook::new(hook, what);
        self.node_mut(id).hooks.insert(hook, running);
        self.renew_deadline(id, hook);
        self.call_unless_broken(id, hook);
    }

    /// A process calls `prepare` or `cancel`.
    pub(in crate::sim) fn run_preparation(&mut self, id: NodeId, preparation: Preparation) {
        let broker = self.node(id).broker.clone();
        let result = self.hooks.on_preparation(id, &broker, &preparation);
        self.record_violation(result);
        match preparation.clone() {
            Preparation::Begin {
                id: hook, bundle, ..
            } => {
                let running = RunningHook::prepare(bundle, preparation);
                self.node_mut(id).hooks.insert(hook, running);
                self.call_unless_broken(id, hook);
            }
            Preparation::Cancel { bundle } => {
                let hooks = &mut self.node_mut(id).hooks;
                hooks.retain(|_, hook| hook.kind != HookKind::Prepare || hook.bundle != bundle);
                self.cancel_prepared(id, bundle);
            }
        }
    }

    /// Drops what was prepared, unless a fault prevented the call of `prepare`.
    fn cancel_prepared(&mut self, id: NodeId, bundle: BundleId) {
        if let Some(opened) = &mut self.balancing.opened {
            opened.remove(&(id, bundle.clone()));
        }
        if self.node_mut(id).cache.cancel(&bundle) {
            let cancel = HookCall::Preparation(Preparation::Cancel { bundle });
            self.handlers.call(id, &cancel);
        }
    }

    /// Does the work of a hook, in the simulated application and in the embedder's handler.
    pub(in crate::sim) fn call_hook(&mut self, id: NodeId, hook: HookId) {
        let Some(running) = self.node(id).hooks.get(&hook).cloned() else {
            return;
        };
        let is_accepted = match &running.call {
            HookCall::Hook(_, what) => {
                self.load_or_drop_registers(id, what) && self.begin_counter_work(id, hook)
            }
            HookCall::Preparation(_) => self.begin_counter_work(id, hook),
        };
        let is_open = self.balancing.opened.as_mut().is_some_and(|opened| {
            let place = (id, running.bundle.clone());
            if running.kind == HookKind::Prepare {
                opened.insert(place.clone());
            }
            running.kind == HookKind::Acquire && opened.remove(&place)
        });
        if is_open && is_accepted {
            self.end_hook_after(id, hook, Ok(()), Duration::ZERO);
        } else if !self.handlers.call(id, &running.call) {
            let plan = self.hook_plans.get(&self.node(id).broker);
            let failing = plan.map_or(0, |plan| plan.failing_per_mille);
            let end = match (self.rng.per_mille(failing), is_accepted) {
                (true, _) => Err("an injected fault".to_owned()),
                (false, false) => Err("storage rejected the fencing token".to_owned()),
                (false, true) => Ok(()),
            };
            self.end_hook(id, hook, end);
        }
    }

    /// Fails a hook because of an injected fault.
    pub(in crate::sim) fn fail_hook(&mut self, id: NodeId, hook: HookId, error: &str) {
        self.skip_hook(id, hook);
        self.end_hook(id, hook, Err(error.to_owned()));
    }

    /// Drops the overdue hooks of a process and reports them as failed, if they are async. A
    /// channel does the same.
    pub(in crate::sim) fn drop_overdue_hooks(&mut self, id: NodeId) {
        if !self.node(id).is_async {
            return;
        }
        for overdue in self.node(id).protocol.hooks_to_cancel() {
            let Some((&hook, running)) = self.node_mut(id).hooks.iter_mut().find(|(_, running)| {
                running.bundle == overdue
                    && running.kind != HookKind::Prepare
                    && !running.is_dropped
            }) else {
                continue;
            };
            running.is_dropped = true;
            if running.stall.take().is_some() {
                self.skip_hook(id, hook);
            }
            self.handlers.cancel(id, hook);
            self.trace_node(id, format_args!("drops overdue hook {}", hook.0));
            self.end_hook_after(id, hook, Err("it was overdue".to_owned()), Duration::ZERO);
        }
    }

    /// Skips the work of a hook. The embedder's handler is still called to drop what it holds.
    fn skip_hook(&mut self, id: NodeId, hook: HookId) {
        let Some(running) = self.node(id).hooks.get(&hook).cloned() else {
            return;
        };
        match &running.call {
            HookCall::Hook(_, what @ Hook::Release { .. }) => {
                self.load_or_drop_registers(id, what);
                self.handlers.call_and_ignore(id, &running.call);
            }
            HookCall::Hook(_, Hook::Acquire { .. }) => self.cancel_prepared(id, running.bundle),
            // The handler was not called, so it must get no `cancel`.
            HookCall::Preparation(_) => _ = self.node_mut(id).cache.cancel(&running.bundle),
            HookCall::Hook(_, Hook::Split { .. }) => {}
        }
    }

    /// Ends a hook, after the time that hooks of this broker take.
    fn end_hook(&mut self, id: NodeId, hook: HookId, end: HookEnd) {
        if self.node(id).link.hooks_stuck {
            return;
        }
        let plan = self.hook_plans.get(&self.node(id).broker);
        let takes = plan.map_or(self.delays.hook, |plan| plan.takes);
        let takes = self.rng.between(takes);
        if takes > self.config.in_flight_limit {
            // A broker cannot take a bundle back while its own release of that bundle still runs.
            self.orphans.disturb(self.queue.now().after(takes));
        }
        self.end_hook_after(id, hook, end, takes);
    }

    fn end_hook_after(&mut self, id: NodeId, hook: HookId, end: HookEnd, time: Duration) {
        let done = protocol::Event::HookDone { id: hook, end };
        self.queue.schedule(time, Event::Deliver(id, done));
    }

    /// A hook ends, and its protocol is about to learn of it. Returns the bundle whose service that
    /// may change.
    pub(in crate::sim) fn on_hook_done(
        &mut self,
        id: NodeId,
        hook: HookId,
        is_done: bool,
    ) -> Option<BundleId> {
        let running = self.node_mut(id).hooks.remove(&hook)?;
        self.end_counter_work(id, &running, is_done);
        let (bundle, now) = (running.bundle, self.clock(id));
        self.hooks.on_end(id, &bundle, is_done);
        match (running.kind, is_done) {
            (HookKind::Prepare, _) => {}
            (HookKind::Release, _) | (HookKind::Acquire, false) => {
                self.handovers.on_released(id, &bundle)
            }
            _ => self.handovers.set_deadline(id, &bundle, now, None),
        }
        if !is_done {
            self.count_failed_hook(&bundle);
        }
        Some(bundle)
    }

    /// A hook reports progress.
    pub(in crate::sim) fn report_progress(&mut self, id: NodeId, hook: HookId) {
        self.renew_deadline(id, hook);
        self.deliver(id, protocol::Event::HookProgress(hook));
    }

    /// The task of a hook is woken, and has made no progress.
    pub(in crate::sim) fn wake_hook(&mut self, id: NodeId, hook: HookId) {
        self.deliver(id, protocol::Event::HookWoken(hook));
    }

    fn renew_deadline(&mut self, id: NodeId, hook: HookId) {
        let running = self.node(id).hooks.get(&hook);
        let running = running.filter(|running| running.kind != HookKind::Prepare);
        if let Some(bundle) = running.map(|running| running.bundle.clone()) {
            let now = self.clock(id);
            let deadline = Some(now.after(self.config.hook_limit));
            self.handovers.set_deadline(id, &bundle, now, deadline);
        }
    }

    /// Processes the heartbeats and results of embedders' hooks.
    pub(in crate::sim) fn process_hook_results(&mut self) {
        while let Some((id, hook)) = self.handlers.next_heartbeat() {
            self.report_progress(id, hook);
        }
        while let Some((id, hook, end)) = self.handlers.next_result() {
            if end.is_err() {
                // The simulator cannot know which brokers are healthy if their own hooks fail.
                self.orphans.disturb(self.now());
            }
            self.end_hook(id, hook, end);
        }
    }
}
