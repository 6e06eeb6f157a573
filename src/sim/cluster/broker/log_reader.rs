//! Delivers log records to the simulated processes, with delays and duplicates.

use super::node::ProcessState;
use super::node_id::NodeId;
use crate::log::TailItem;
use crate::protocol;
use crate::sim::cluster::faults::broken_hooks::NEVER;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::cluster::world::World;
use crate::table::FeedItem;

/// The maximum number of log items that a process reads in one event.
const BURST_MAX: u64 = 64;

/// The maximum number of recent log items that a `RepeatedTail` fault delivers again.
const REPEATED_MAX: usize = 16;

impl SimulatedCluster {
    pub(in crate::sim) fn read(&mut self, id: NodeId) {
        self.world.node_mut(id).is_read_scheduled = false;
        if self.world.node(id).link.tail_cut > self.now() {
            return self.world.schedule_read(id);
        }
        let burst = 1 + self.world.rng.below(BURST_MAX);
        for _ in 0..burst {
            if self.world.node(id).state != ProcessState::Running {
                return;
            }
            match self.world.node_mut(id).feed.poll() {
                Ok(Some(FeedItem::Tail(item))) => self.deliver_item(id, item),
                Ok(Some(FeedItem::Jump(table))) => self.step(id, protocol::Event::Jumped(table)),
                Ok(None) => return,
                Err(_) if !self.world.disk_is_healthy() => return self.world.schedule_read(id),
                Err(error) => return self.checkers.record_violation(Err(error.into())),
            }
        }
        self.world.schedule_read(id);
    }

    /// Delivers an item from the log to a process. During a `RepeatedTail` fault it may be
    /// delivered again, alone or with earlier items.
    fn deliver_item(&mut self, id: NodeId, item: TailItem) {
        let now = self.now();
        if self.world.node(id).link.tail_repeats <= now {
            return self.step(id, protocol::Event::Tail(item));
        }
        let recent = &mut self.world.node_mut(id).recent;
        recent.push_back(item.clone());
        if recent.len() > REPEATED_MAX {
            recent.pop_front();
        }
        self.step(id, protocol::Event::Tail(item));
        let repeats = match self.world.rng.below(8) {
            0 => self.world.node(id).recent.len(),
            1..4 => 1,
            _ => 0,
        };
        let recent = &self.world.node(id).recent;
        let repeats: Vec<_> = recent.iter().rev().take(repeats).rev().cloned().collect();
        for item in repeats {
            if self.world.node(id).state == ProcessState::Running {
                self.step(id, protocol::Event::Tail(item));
            }
        }
    }
}

impl World {
    /// Schedules a process's next read of the log, after a delay that depends on its faults. Does
    /// nothing if a read is already scheduled, or the process is not running or is cut off
    /// permanently.
    pub(in crate::sim) fn schedule_read(&mut self, id: NodeId) {
        let now = self.now();
        let node = self.node(id);
        if node.is_read_scheduled
            || node.state != ProcessState::Running
            || node.link.tail_cut == NEVER
        {
            return;
        }
        let slow = node.link.tail_slow > now;
        let cut_for = node.link.tail_cut.since(now);
        let mut delay = self.rng.between(self.delays.tail);
        if slow {
            delay *= 200;
        }
        delay += cut_for;
        self.node_mut(id).is_read_scheduled = true;
        self.queue.schedule(delay, Event::Read(id));
    }
}
