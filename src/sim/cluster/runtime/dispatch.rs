//! Dispatches events, and periodically checks the invariants that have a time limit.

use super::event::{Event, SWEEP_INTERVAL};
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::sim::cluster::broker::node::{Node, ProcessState};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::state::SimulatedCluster;

impl SimulatedCluster {
    /// Processes one event.
    pub(in crate::sim) fn process(&mut self, event: Event) {
        match event {
            Event::Read(id) => self.read(id),
            Event::Wake(id, at) => self.wake(id, at),
            Event::RunApplication(id, at) => self.run_application(id, at),
            Event::Deliver(id, input) => self.deliver(id, input),
            Event::Append(id, append, delivery) => self.on_append_arrived(id, append, delivery),
            Event::Registry(id, request, sent_at, delivery) => {
                self.on_request_arrived(id, request, sent_at, delivery);
            }
            Event::NewRequest => self.new_client_request(),
            Event::Serve(id, request) => self.serve(id, request),
            Event::Write(write) => self.store_write(write),
            Event::Written(write, stored) => self.on_written(write, stored),
            Event::Reply(request, reply) => self.on_reply(request, reply),
            Event::Put(put) => self.on_put(put),
            Event::StalledHook(id, hook) => self.on_stalled_hook(id, hook),
            Event::HostFails(failure) => self.fail_host(failure),
            Event::FreeDiskSpace => self.free_disk_space(),
            Event::Resume(id) => self.resume(id),
            Event::Kill(id) => self.end_node(id, "is killed"),
            Event::Start(broker) => self.start_after_exit(broker),
            Event::Place(id) => self.place_free_bundles(id),
            Event::Operate => self.operate(),
            Event::Balance => self.balance(),
            Event::Planned(id, round) => self.finish_round(id, *round),
            Event::Upgrade => self.upgrade_next(),
            Event::Fault => self.inject_fault(),
            Event::Compact => self.compact(),
            Event::CompactStep(id, attempt) => self.compact_step(id, attempt),
            Event::Sweep => self.sweep(),
        }
    }

    /// Starts a broker once its closing or paused process has exited.
    fn start_after_exit(&mut self, broker: BrokerId) {
        if self.permanent.down.contains(&broker) {
            return;
        }
        let before = self.brokers.get(&broker).map(|id| self.node(*id));
        let is_leaving = before.is_some_and(|node| match node.state {
            ProcessState::Running => node.is_closing,
            ProcessState::Paused => true,
            ProcessState::Ended => false,
        });
        if is_leaving {
            return self.queue.schedule(SWEEP_INTERVAL, Event::Start(broker));
        }
        self.add_broker(&broker);
    }

    /// Checks the guarantees that have a time limit.
    fn sweep(&mut self) {
        let now = self.queue.now();
        if !self.clocks_are_unreliable() && self.clocks_unreliable_until != Tick::ZERO {
            self.clocks_unreliable_until = Tick::ZERO;
            self.check_all_owners();
        }
        let nodes = &self.nodes;
        let running = |id: NodeId| {
            let node = nodes.get(id.0)?;
            (node.state == ProcessState::Running).then_some(&node.broker)
        };
        let overdue = self.answers.check(now, running);
        let checked = overdue.and(
            self.registry_rate
                .check(now, self.config.session_ttl, running),
        );
        self.record_violation(checked);
        let sound = |node: &Node| match node.state {
            ProcessState::Running => node.link.is_healthy(now),
            ProcessState::Paused => false,
            ProcessState::Ended => true,
        };
        if !self.nodes.iter().all(sound)
            || !self.disk_is_healthy()
            || self.hook_plans.values().any(|plan| plan.is_faulty())
            || self.handlers.has_pending_calls()
            || self.any_is_outdated()
        {
            self.orphans.disturb(now);
        }
        self.sweep_service();
        if self.workload.is_some() {
            self.work_in_background();
        }
        let mut namespaces = self.table().facts().namespaces.keys();
        let lacks_server = !self.handlers.configurations.is_empty()
            && namespaces.any(|namespace| self.servers_of(namespace).next().is_none());
        if lacks_server || !self.broken_hooks.is_empty() || !self.permanent.healthy.is_empty() {
            self.orphans.suspend(now);
        }
        if self
            .nodes
            .iter()
            .any(|node| node.state == ProcessState::Running)
        {
            let (table, members) = (&self.history.table, &self.history.members);
            let left = self.orphans.check(now, table, members, &self.config);
            self.record_violation(left);
        }
        self.queue.schedule(SWEEP_INTERVAL, Event::Sweep);
    }
}
