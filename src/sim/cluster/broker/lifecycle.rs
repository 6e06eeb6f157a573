//! Processes of brokers: their start, exit, pauses and timers.

use super::local_clock::LocalClock;
use super::node::{Node, ProcessState};
use super::node_id::NodeId;
use crate::clock::Tick;
use crate::ids::{BrokerId, Position};
use crate::planner::Placement;
use crate::protocol::{self, AtRandom, Protocol, Startup};
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::data::counter_cache::Cache;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::table::Feed;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

impl SimulatedCluster {
    pub(in crate::sim) fn node(&self, id: NodeId) -> &Node {
        self.nodes.get(id.0).expect("nodes are never removed")
    }

    pub(in crate::sim) fn node_mut(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(id.0).expect("nodes are never removed")
    }

    /// The process of a broker, if it runs.
    pub(in crate::sim) fn running(&self, broker: &BrokerId) -> Option<NodeId> {
        let id = *self.brokers.get(broker)?;
        (self.node(id).state == ProcessState::Running).then_some(id)
    }

    /// Writes a line about a process to the trace.
    pub(in crate::sim) fn trace_node(&mut self, id: NodeId, what: std::fmt::Arguments<'_>) {
        if let Some(node) = self.nodes.get(id.0) {
            let (broker, number) = (&node.broker, id.0);
            let now = self.queue.now();
            self.trace
                .line(now, format_args!("{broker}.{number}"), what);
        }
    }

    /// Starts a process, with a clock of its own.
    pub(in crate::sim) fn start_node(&mut self, broker: &BrokerId) {
        let id = NodeId(self.nodes.len());
        // A clock may differ from the registry's by up to the maximum drift. Half of them do so by
        // exactly that.
        let off = (self.config.drift * 1_000_000.0) as u64;
        let offset = self.rng.below(1_000_000_000_000_000);
        let above_slowest = self.rng.below(4 * off + 1).saturating_sub(off).min(2 * off);
        let rate_ppm = (1_000_000 + above_slowest).saturating_sub(off).max(1);
        let clock = LocalClock { offset, rate_ppm };
        let now = clock.local(self.queue.now());
        let config = self.config.clone();
        let placement: Box<dyn Placement> = match self.balancing.placement.clone() {
            Some(shared) => Box::new(shared),
            None => Box::new(AtRandom::new(self.seed)),
        };
        let is_old_version = self.upgrade.older.contains(broker);
        let mut startup = Startup::default();
        if is_old_version {
            startup.rules_read = startup.rules;
        } else {
            startup.rules = self.upgrade.rules.unwrap_or(1);
            startup.is_legacy = self.upgrade.rules.is_none();
        }
        let mut earlier = self.nodes.iter().filter(|node| node.broker == *broker);
        startup.replaces_predecessor =
            self.is_supervised && earlier.all(|node| node.state == ProcessState::Ended);
        let mut protocol = Protocol::new(broker.clone(), config, startup, placement, now);
        let effects = protocol.machine.step(now, protocol::Event::Flush).collect();
        self.handlers.start(id, &protocol, &self.config);
        let log = self.log.clone();
        // A channel gathers the existing log into one table; other drivers read entry by entry.
        let feed = match id.0 % 2 {
            0 => Feed::new(log.clone(), Position::ZERO.next()),
            _ => Feed::gathered(log.clone()),
        };
        self.nodes.push(Node {
            broker: broker.clone(),
            state: ProcessState::Running,
            clock,
            clock_has_jumped: false,
            protocol,
            feed,
            log,
            is_old_version,
            link: self.permanent.link(broker),
            is_read_scheduled: false,
            recent: VecDeque::new(),
            wakes_at: None,
            was_ready: false,
            is_closing: false,
            is_async: self.async_brokers.contains(broker),
            closed: None,
            mailbox: Vec::new(),
            memory: BTreeMap::new(),
            cache: Cache::default(),
            hooks: BTreeMap::new(),
            serves: BTreeMap::new(),
        });
        self.brokers.insert(broker.clone(), id);
        self.on_process_change();
        self.trace_node(id, format_args!("starts"));
        self.run_effects(id, effects);
        self.schedule_read(id);
        self.schedule_wake(id);
    }

    /// Ends a process. The requests that wait for its answer end as well.
    pub(in crate::sim) fn end_node(&mut self, id: NodeId, how: &str) {
        if self.node(id).state == ProcessState::Ended {
            return;
        }
        self.drop_counters(id);
        let node = self.node_mut(id);
        node.state = ProcessState::Ended;
        node.hooks.clear();
        node.serves.clear();
        node.mailbox.clear();
        node.memory.clear();
        self.trace_node(id, format_args!("{how}"));
        self.hooks.on_exit(id);
        self.handovers.on_exit(id);
        self.handlers.on_exit(id);
        for ticket in self.answers.on_exit(id) {
            self.finish_request(ticket, Outcome::Lost);
        }
        self.on_process_change();
    }

    /// A process has started or ended, so the bounds on recovery count from now.
    fn on_process_change(&mut self) {
        self.orphans.disturb(self.queue.now());
        self.availability.disturb(self.queue.now());
    }

    pub(in crate::sim) fn pause_node(&mut self, id: NodeId, time: Duration) {
        self.node_mut(id).state = ProcessState::Paused;
        self.trace_node(id, format_args!("is paused for {time:?}"));
        self.queue.schedule(time, Event::Resume(id));
    }

    pub(in crate::sim) fn resume(&mut self, id: NodeId) {
        if self.node(id).state != ProcessState::Paused {
            return;
        }
        self.node_mut(id).state = ProcessState::Running;
        self.trace_node(id, format_args!("resumes"));
        self.orphans.disturb(self.queue.now());
        self.answers.on_resume(id, self.queue.now());
        // A client may ask it before it has learned anything new.
        let serves = self.node(id).serves.clone().into_iter().collect();
        self.check_owners(id, serves);
        for event in std::mem::take(&mut self.node_mut(id).mailbox) {
            self.process(event);
        }
        self.deliver(id, protocol::Event::Wake);
        self.schedule_read(id);
    }

    pub(in crate::sim) fn schedule_wake(&mut self, id: NodeId) {
        let node = self.node_mut(id);
        if node.state == ProcessState::Ended {
            return;
        }
        let Some(local) = node.protocol.next_wake() else {
            return;
        };
        let at = node.clock.true_time(local);
        if node.wakes_at.is_none_or(|wakes_at| at < wakes_at) {
            node.wakes_at = Some(at);
            self.queue.schedule_at(at, Event::Wake(id, at));
        }
    }

    pub(in crate::sim) fn wake(&mut self, id: NodeId, at: Tick) {
        let node = self.node_mut(id);
        if node.wakes_at != Some(at) {
            return;
        }
        node.wakes_at = None;
        // Its next timer may have moved since this event was scheduled.
        let now = node.clock.local(at);
        if node.state == ProcessState::Running
            && node.protocol.next_wake().is_none_or(|due| due > now)
        {
            return self.schedule_wake(id);
        }
        self.deliver(id, protocol::Event::Wake);
    }
}
