//! Processes that read their tail of the log.

use super::node::Life;
use super::node_id::NodeId;
use crate::log::TailItem;
use crate::protocol;
use crate::sim::cluster::faults::broken_hooks::NEVER;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::table::FeedItem;

/// The most items that a process reads at once.
const BURST_MAX: u64 = 64;

/// The most items that a tail repeats.
const REPEATED_MAX: usize = 16;

impl SimulatedCluster {
    /// Schedules the next read of a process.
    pub(in crate::sim) fn read_soon(&mut self, id: NodeId) {
        let now = self.queue.now();
        let node = self.node(id);
        if node.reads || node.life != Life::Running || node.link.tail_cut == NEVER {
            return;
        }
        let slow = node.link.tail_slow > now;
        let cut_for = node.link.tail_cut.since(now);
        let mut delay = self.dice.between(self.delays.tail);
        if slow {
            delay *= 200;
        }
        delay += cut_for;
        self.node_mut(id).reads = true;
        self.queue.schedule(delay, Event::Read(id));
    }

    pub(in crate::sim) fn read(&mut self, id: NodeId) {
        self.node_mut(id).reads = false;
        if self.node(id).link.tail_cut > self.queue.now() {
            return self.read_soon(id);
        }
        let burst = 1 + self.dice.below(BURST_MAX);
        for _ in 0..burst {
            if self.node(id).life != Life::Running {
                return;
            }
            match self.node_mut(id).feed.poll() {
                Ok(Some(FeedItem::Tail(item))) => self.take_item(id, item),
                Ok(Some(FeedItem::Jump(table))) => self.step(id, protocol::Event::Jumped(table)),
                Ok(None) => return,
                Err(_) if !self.disk_is_sound() => return self.read_soon(id),
                Err(error) => return self.note(Err(error.into())),
            }
        }
        self.read_soon(id);
    }

    /// Delivers an item of the tail. A tail with that fault may deliver it again, alone or with
    /// those before it.
    fn take_item(&mut self, id: NodeId, item: TailItem) {
        let now = self.queue.now();
        if self.node(id).link.tail_repeats <= now {
            return self.step(id, protocol::Event::Tail(item));
        }
        let recent = &mut self.node_mut(id).recent;
        recent.push_back(item.clone());
        if recent.len() > REPEATED_MAX {
            recent.pop_front();
        }
        self.step(id, protocol::Event::Tail(item));
        let again = match self.dice.below(8) {
            0 => self.node(id).recent.len(),
            1..4 => 1,
            _ => 0,
        };
        let recent = &self.node(id).recent;
        let again: Vec<_> = recent.iter().rev().take(again).rev().cloned().collect();
        for item in again {
            if self.node(id).life == Life::Running {
                self.step(id, protocol::Event::Tail(item));
            }
        }
    }
}
