//! Hooks that run, and how they end.

use super::event::Event;
use super::node_id::NodeId;
use super::state::SimulatedCluster;
use crate::channel::HookCall;
use crate::protocol::{self, Hook, HookId, HookResult, Preparation};
use std::time::Duration;

impl SimulatedCluster {
    pub(super) fn run_hook(&mut self, id: NodeId, hook: HookId, what: &Hook) {
        let broker = self.node(id).broker.clone();
        let result = self.hooks.began(id, &broker, hook, what);
        self.note(result);
        let may_go_on = self.load_or_drop(id, what);
        if let (Some(opened), Hook::Acquire { bundle, .. }) = (&mut self.balancing.opened, what)
            && opened.remove(&(id, bundle.clone()))
            && may_go_on
        {
            let done = protocol::Event::HookDone {
                id: hook,
                end: Ok(()),
            };
            self.queue
                .schedule(Duration::ZERO, Event::Deliver(id, done));
        } else if !self.handlers.call(id, &HookCall::Hook(hook, what.clone())) {
            let result = self.draw_result(id);
            self.end_hook(
                id,
                hook,
                if may_go_on {
                    result
                } else {
                    HookResult::Failed
                },
            );
        }
    }

    /// Begins or cancels a preparation.
    pub(super) fn run_preparation(&mut self, id: NodeId, preparation: Preparation) {
        let broker = self.node(id).broker.clone();
        let result = self.hooks.prepares(id, &broker, &preparation);
        self.note(result);
        let is_handled = self
            .handlers
            .call(id, &HookCall::Preparation(preparation.clone()));
        match preparation {
            Preparation::Begin {
                id: hook, bundle, ..
            } => {
                if let Some(opened) = &mut self.balancing.opened {
                    opened.insert((id, bundle));
                }
                if !is_handled {
                    let result = self.draw_result(id);
                    self.end_hook(id, hook, result);
                }
            }
            Preparation::Cancel { bundle } => {
                if let Some(opened) = &mut self.balancing.opened {
                    opened.remove(&(id, bundle));
                }
            }
        }
    }

    fn draw_result(&mut self, id: NodeId) -> HookResult {
        let failing = self.hook_plans.get(&self.node(id).broker);
        let failing = failing.map_or(0, |plan| plan.failing_per_mille);
        if self.dice.per_mille(failing) {
            HookResult::Failed
        } else {
            HookResult::Done
        }
    }

    /// Ends a hook, after the time that hooks of this broker take.
    pub(super) fn end_hook(&mut self, id: NodeId, hook: HookId, result: HookResult) {
        if self.node(id).link.hooks_stuck {
            return;
        }
        let plan = self.hook_plans.get(&self.node(id).broker);
        let takes = plan.map_or(self.delays.hook, |plan| plan.takes);
        let done = protocol::Event::HookDone {
            id: hook,
            end: result.into_end(),
        };
        let takes = self.dice.between(takes);
        if takes > self.config.in_flight_limit {
            // A broker cannot take a bundle back while its own release of that bundle still runs.
            self.orphans.disturb(self.queue.now().after(takes));
        }
        self.queue.schedule(takes, Event::Deliver(id, done));
    }

    /// Takes the results of an embedder's hooks that have completed.
    pub(super) fn take_hook_results(&mut self) {
        while let Some((id, run)) = self.handlers.next_sign() {
            let now = self.node(id).clock.local(self.now());
            self.node_mut(id)
                .protocol
                .machine
                .step(now, protocol::Event::HookProgress(run));
        }
        while let Some((id, run, result)) = self.handlers.next_result() {
            if result == HookResult::Failed {
                // A broker that cannot take a bundle that it was promised delays others.
                self.orphans.disturb(self.now());
            }
            self.end_hook(id, run, result);
        }
    }
}
