//! Methods that start and stop brokers, and inject faults.

use crate::compactor::{Error, Report};
use crate::ids::BrokerId;
use crate::log::{Append, AppendResult, Guard};
use crate::planner::Constraints;
use crate::protocol;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::faults::hook_fault::HookFault;
use crate::sim::cluster::faults::injection::Injector;
use crate::sim::cluster::hooks::handlers::HookPlan;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::cluster::workload::compaction::begin_attempt;
use crate::state::Entry;
use std::sync::Arc;
use std::time::Duration;

impl SimulatedCluster {
    /// Starts or restarts a broker, unless its process is running or paused.
    pub fn add_broker(&mut self, broker: &BrokerId) {
        let process = self.world.brokers.get(broker);
        if process.is_none_or(|id| self.world.node(*id).state == ProcessState::Ended) {
            self.start_node(broker);
        }
    }

    /// Kills a broker's process without calling its `release` hooks. Its unanswered requests are
    /// lost.
    pub fn crash(&mut self, broker: &BrokerId) {
        if let Some(&id) = self.world.brokers.get(broker) {
            self.end_node(id, "crashes");
        }
    }

    /// Kills a broker if it still runs, and starts it again under the same name.
    pub fn restart(&mut self, broker: &BrokerId) {
        self.crash(broker);
        self.start_node(broker);
    }

    /// Freezes a running broker's process for `time`. Its clock keeps running, and its messages
    /// wait until it resumes.
    pub fn pause(&mut self, broker: &BrokerId, time: Duration) {
        if let Some(id) = self.world.running(broker) {
            self.world.pause_node(id, time);
        }
    }

    /// Pauses a broker's process for `time`, and starts a second process with the same name. The
    /// new registration ends the session of the first process, which resumes as a zombie.
    pub fn replace(&mut self, broker: &BrokerId, time: Duration) {
        self.pause(broker, time);
        self.start_node(broker);
    }

    /// Begins a graceful shutdown of a running broker, with the timeout `limit`. Advance time to
    /// let it complete.
    pub fn close(&mut self, broker: &BrokerId, limit: Duration) {
        if let Some(id) = self.world.running(broker) {
            let deadline = self.world.node(id).clock.local(self.now()).after(limit);
            self.world.node_mut(id).is_closing = true;
            self.checkers.on_operator_action(self.now());
            self.deliver(id, protocol::Event::Close { deadline });
        }
    }

    /// Ends a drain of a broker, as [`end_drain`](crate::Channel::end_drain) does.
    pub fn end_drain(&mut self, broker: &BrokerId) {
        if let Some(id) = self.world.running(broker) {
            self.deliver(id, protocol::Event::EndDrain);
        }
    }

    /// Replaces the placement constraints of a running broker.
    pub fn constrain(&mut self, broker: &BrokerId, constraints: Constraints) {
        if let Some(id) = self.world.running(broker) {
            self.deliver(id, protocol::Event::Constrain(Box::new(constraints)));
        }
    }

    /// Cuts a broker off from the registry for `time`. None of its calls is answered, although
    /// about one in eight still reaches the registry.
    pub fn cut_registry(&mut self, broker: &BrokerId, time: Duration) {
        let until = self.now().after(time);
        if let Some(id) = self.world.running(broker) {
            self.world.node_mut(id).link.registry_cut = until;
        }
    }

    /// Partitions a broker from the log for `time`: it reads nothing, and its appends are lost.
    /// Messages in flight still arrive.
    pub fn cut_log(&mut self, broker: &BrokerId, time: Duration) {
        let until = self.now().after(time);
        if let Some(id) = self.world.running(broker) {
            let link = &mut self.world.node_mut(id).link;
            link.tail_cut = until;
            link.appends_cut = until;
        }
    }

    /// Moves a broker's clock forward, as if its machine had been suspended. Exclusive ownership
    /// depends on clocks, so it is not checked until all earlier leases have expired.
    pub fn jump_clock(&mut self, broker: &BrokerId, by: Duration) {
        if let Some(id) = self.world.running(broker) {
            self.world
                .trace_node(id, format_args!("its clock jumps by {by:?}"));
            self.checkers.on_clock_jump(&self.world);
            let node = self.world.node_mut(id);
            node.clock.jump(by);
            node.clock_has_jumped = true;
            // The process's wake-up was scheduled by its clock before the jump.
            node.wakes_at = None;
            self.world.schedule_wake(id);
        }
    }

    /// Makes four in five of a broker's appends fail for `time`, at random: the append is lost or
    /// refused, or its answer is lost.
    pub fn lose_appends(&mut self, broker: &BrokerId, time: Duration) {
        let until = self.now().after(time);
        if let Some(id) = self.world.running(broker) {
            self.world.node_mut(id).link.appends_lost = until;
        }
    }

    /// Makes log entries take 200 times as long to reach a broker, for `time`.
    pub fn slow_tail(&mut self, broker: &BrokerId, time: Duration) {
        let until = self.now().after(time);
        if let Some(id) = self.world.running(broker) {
            self.world.node_mut(id).link.tail_slow = until;
        }
    }

    /// Delivers duplicate log entries to a broker for `time`, immediately or out of order.
    pub fn repeat_tail(&mut self, broker: &BrokerId, time: Duration) {
        let until = self.now().after(time);
        if let Some(id) = self.world.running(broker) {
            self.world.node_mut(id).link.tail_repeats = until;
        }
    }

    /// Ends a broker's session in the registry before its lease expires, without notifying the
    /// broker.
    pub fn end_session(&mut self, broker: &BrokerId) {
        if let Some(session) = self.members().session_of(broker) {
            // If this write fails, the session expires later.
            let _ = self.world.registry.leave(session);
            self.process_new_entries();
        }
    }

    /// Sets the duration and the failure rate of a broker's hooks, also after restarts, until
    /// [`end_faults`](Self::end_faults).
    pub fn set_hooks(&mut self, broker: &BrokerId, plan: HookPlan) {
        self.faults.set_hook_plan(broker, plan);
    }

    /// Appends an entry directly to the log, as an external writer would, without delay and without
    /// a check of its session or epoch by the log.
    pub fn append(&mut self, entry: Entry) -> AppendResult {
        let append = Append {
            entry: Arc::new(entry),
            guard: Guard::None,
        };
        let result = self.world.append_now(append);
        self.process_new_entries();
        result
    }

    /// Ends all faults and injects no new ones. Paused brokers resume, and those that a random
    /// fault has crashed restart as scheduled. A broker killed with [`crash`](Self::crash) stays
    /// down.
    pub fn end_faults(&mut self) {
        Injector::new(self).end_cluster_faults();
        self.world.jobs.repair();
        self.faults.repair_hooks(&mut self.world);
    }

    /// Ends the workload: no more commands, client requests or balancing.
    pub fn end_workload(&mut self) {
        self.workload = None;
    }

    /// Makes hooks fail, panic, crash, hang, retry or run slowly from now on. If several faults
    /// apply to a hook, the newest one wins.
    pub fn break_hooks(&mut self, fault: HookFault) {
        self.faults.add_hook_fault(&mut self.world, fault);
    }

    /// Makes the application's storage unreachable for `time`: all hooks of all brokers fail, and
    /// so do the writes of the simulated application's counters.
    pub fn cut_storage(&mut self, time: Duration) {
        self.faults.add_storage_outage(&mut self.world, time);
    }

    /// Compacts the log on behalf of the leader, without advancing time. Returns `None` if there is
    /// no leader.
    ///
    /// # Errors
    ///
    /// [`Error`] if the compaction fails.
    pub fn compact_now(&mut self) -> Option<Result<Report, Error>> {
        let attempt = begin_attempt(&self.world, self.world.leader()?)?;
        let result = attempt.run();
        self.checkers.check_horizon(&self.world);
        Some(result)
    }
}
