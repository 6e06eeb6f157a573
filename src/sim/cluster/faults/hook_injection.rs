//! Applies [hook faults](HookFault) to the hooks that brokers call.

use super::broken_hooks::NEVER;
use super::hook_fault::{Behavior, HookFault};
use crate::clock::Tick;
use crate::protocol::HookId;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::hooks::running_hook::HookStall;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use std::time::Duration;

impl SimulatedCluster {
    /// Makes hooks fail, panic, crash, hang, retry or run slowly from now on. If several faults
    /// apply to a hook, the newest one wins.
    pub fn break_hooks(&mut self, fault: HookFault) {
        let now = self.now();
        let what = format_args!("{fault}");
        self.trace.line(now, format_args!("fault"), what);
        self.broken_hooks.add(now, fault);
    }

    /// Makes the application's storage unreachable for a while: all hooks of all brokers fail, and
    /// so do the writes of simulated counters.
    pub fn cut_storage(&mut self, time: Duration) {
        let cut = &mut self.broken_hooks.storage_cut;
        *cut = self.queue.now().after(time).max(*cut);
        self.break_hooks(HookFault::fails().lasting(time));
    }

    /// Ends all hook faults. Stalled hooks continue.
    pub(in crate::sim) fn repair_hooks(&mut self) {
        self.make_hook_faults_permanent(|_| false, 0);
    }

    /// Makes the hook faults that `keep` selects permanent, and ends the others. Hooks stalled by
    /// an ended fault continue, except `stuck_per_mille` of the async ones, which never do.
    pub(in crate::sim) fn make_hook_faults_permanent(
        &mut self,
        keep: impl Fn(&HookFault) -> bool,
        stuck_per_mille: u64,
    ) {
        let now = self.queue.now();
        self.broken_hooks.make_permanent(now, keep);
        for (index, node) in self.nodes.iter_mut().enumerate() {
            for (hook, running) in &mut node.hooks {
                let Some(stall) = &mut running.stall else {
                    continue;
                };
                let fault =
                    self.broken_hooks
                        .find(now, &node.broker, &running.bundle, running.kind);
                let may_stick = node.is_async && stuck_per_mille > 0;
                match stall.behavior {
                    Behavior::Takes(_) if fault.is_some() => {}
                    Behavior::Hangs | Behavior::Retries
                        if fault.is_some() || may_stick && self.rng.per_mille(stuck_per_mille) =>
                    {
                        stall.until = NEVER;
                    }
                    _ => {
                        stall.until = Tick::ZERO;
                        let event = Event::StalledHook(NodeId(index), *hook);
                        self.queue.schedule(Duration::ZERO, event);
                    }
                }
            }
        }
    }

    /// Runs a hook that a process has just called, unless a fault applies to it.
    pub(in crate::sim) fn call_unless_broken(&mut self, id: NodeId, hook: HookId) {
        let (now, node) = (self.now(), self.node(id));
        let fault = node.hooks.get(&hook).and_then(|running| {
            let (bundle, kind) = (&running.bundle, running.kind);
            self.broken_hooks.find(now, &node.broker, bundle, kind)
        });
        let Some(stall) = fault else {
            return self.call_hook(id, hook);
        };
        self.trace_node(id, format_args!("hook {} {:?}", hook.0, stall.behavior));
        match stall.behavior {
            Behavior::Fails => self.fail_hook(id, hook, "an injected fault"),
            Behavior::Panics => {
                self.do_counter_work_until_panic(id, hook);
                self.fail_hook(id, hook, "it panicked: an injected fault");
            }
            Behavior::Crashes => {
                let dies_after = self.rng.between(self.delays.hook);
                self.queue.schedule(dies_after, Event::Kill(id));
                let start = Event::Start(self.node(id).broker.clone());
                self.queue
                    .schedule(dies_after + self.config.session_ttl / 4, start);
            }
            Behavior::Hangs | Behavior::Retries | Behavior::Takes(_) => {
                if let Some(running) = self.node_mut(id).hooks.get_mut(&hook) {
                    running.stall = Some(stall);
                }
                self.schedule_stalled(id, hook, stall);
            }
        }
    }

    fn schedule_stalled(&mut self, id: NodeId, hook: HookId, stall: HookStall) {
        let at = match stall.behavior {
            Behavior::Hangs => stall.until,
            _ => stall
                .until
                .min(self.now().after(self.config.hook_limit / 2)),
        };
        if at != NEVER {
            self.queue.schedule_at(at, Event::StalledHook(id, hook));
        }
    }

    /// A stalled hook continues, wakes up or reports progress.
    pub(in crate::sim) fn on_stalled_hook(&mut self, id: NodeId, hook: HookId) {
        let now = self.now();
        let node = self.node_mut(id);
        if node.state == ProcessState::Paused {
            return node.mailbox.push(Event::StalledHook(id, hook));
        }
        let Some(running) = node.hooks.get_mut(&hook) else {
            return;
        };
        match running.stall {
            Some(stall) if stall.until <= now => {
                running.stall = None;
                self.call_hook(id, hook);
            }
            Some(stall) => {
                match stall.behavior {
                    Behavior::Retries => self.wake_hook(id, hook),
                    Behavior::Takes(_) => self.report_progress(id, hook),
                    _ => {}
                }
                self.schedule_stalled(id, hook, stall);
            }
            None => {}
        }
    }
}
