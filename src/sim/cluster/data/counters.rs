//! The simulated application: a counter for each key, cached by the key's owner.
//!
//! | hook | what it does |
//! | --- | --- |
//! | `prepare` | reads the counters without a fencing token, while another owner still changes them |
//! | `acquire` | gives storage the fencing token, and reads the counters or what changed since `prepare` |
//! | `release` | writes the changed counters |
//!
//! Three of four counters are write-back: an increment is acknowledged from the cache. The others
//! are write-through: it is acknowledged once storage has the new value. A hook reads when it
//! begins, and its writes arrive when it ends. So any overlap of two hooks loses data, and so does
//! an increment during `release`.

use super::counter_cache::{Cache, Counter, Open, Put};
use super::register_storage::{is_write_through, keys_of};
use crate::ids::{BundleId, Fence};
use crate::protocol::{self, HookId};
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::Key;
use crate::sim::cluster::faults::hook_fault::HookKind;
use crate::sim::cluster::hooks::running_hook::RunningHook;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use std::collections::BTreeMap;

impl SimulatedCluster {
    /// Increments a counter for a client, if this process serves it.
    pub(in crate::sim) fn increment(&mut self, id: NodeId, key: Key) {
        let (now, node) = (self.now(), self.node(id));
        let bundle = node.protocol.table().at_key(&key.0, key.1);
        let bundle = bundle.filter(|_| node.state == ProcessState::Running);
        let served =
            bundle.and_then(|(bundle, _)| Some((bundle.clone(), node.is_mine(now, bundle)?)));
        let Some((bundle, fence)) = served else {
            self.clients.cached_owners.remove(&key);
            return;
        };
        let number = self.increments.next_number();
        let counter = self.node_mut(id).cache.counter(&bundle, fence, &key);
        let Some(counter) = counter.filter(|counter| !counter.is_writing) else {
            return;
        };
        if !is_write_through(key.1) {
            counter.count.push(number);
            self.trace_node(id, format_args!("caches increment {number} of {bundle}"));
            self.increments.acknowledged(&key, number);
            return self.allow_loss_if_dead_or_overdue(id, &bundle);
        }
        counter.is_writing = true;
        let put = Put {
            count: counter.count.iter().copied().chain([number]).collect(),
            node: id,
            bundle,
            fence,
            key,
        };
        let delay = self.draw_write_delay();
        self.queue.schedule(delay, Event::Put(put));
    }

    /// A write-through arrives at storage.
    pub(in crate::sim) fn on_put(&mut self, put: Put) {
        let is_reachable = self.broken_hooks.storage_cut <= self.now();
        let is_stored = is_reachable && self.counter_storage.put(&put.key, put.fence, &put.count);
        if is_reachable && !is_stored {
            let (bundle, fence) = (put.bundle.clone(), put.fence);
            self.deliver(put.node, protocol::Event::FenceRejected { bundle, fence });
        }
        if is_stored
            && self.node(put.node).state != ProcessState::Ended
            && let Some(&number) = put.count.last()
        {
            self.trace_node(put.node, format_args!("stores increment {number}"));
            self.increments.acknowledged(&put.key, number);
        }
        let cache = &mut self.node_mut(put.node).cache;
        if let Some(counter) = cache.counter(&put.bundle, put.fence, &put.key) {
            counter.is_writing = false;
            if is_stored {
                (counter.stored, counter.count) = (put.count.len(), put.count);
            }
        }
    }

    /// Work that no client asks for, such as expiry: each process increments one of its counters.
    pub(in crate::sim) fn work_in_background(&mut self) {
        for id in (0..self.nodes.len()).map(NodeId) {
            let node = self.node(id);
            let counters = node.cache.open.values().flat_map(|open| &open.counters);
            let keys: Vec<Key> = counters.map(|(key, _)| key.clone()).collect();
            if node.state == ProcessState::Running
                && !keys.is_empty()
                && let Some(key) = self.rng.pick(&keys)
            {
                self.increment(id, key.clone());
            }
        }
    }

    /// Does the first part of a hook's work. Returns false if storage rejects the fencing token.
    pub(in crate::sim) fn begin_counter_work(&mut self, id: NodeId, hook: HookId) -> bool {
        let Some(running) = self.node(id).hooks.get(&hook) else {
            return true;
        };
        let (bundle, fence) = (running.bundle.clone(), running.fence);
        match running.kind {
            HookKind::Prepare => {
                let read = |key| (Key::clone(&key), self.counter_storage.get(&key).to_vec());
                let counts = keys_of(&bundle).map(read).collect();
                self.node_mut(id).cache.prepared.insert(bundle, counts);
            }
            HookKind::Acquire => return self.load_counters(id, bundle, fence),
            HookKind::Split => {}
            HookKind::Release => {
                let open = self.node_mut(id).cache.open.get_mut(&bundle);
                for counter in open.into_iter().flat_map(|open| open.counters.values_mut()) {
                    counter.flushing = counter.count.len();
                }
            }
        }
        true
    }

    /// Finishes a hook's work if it succeeds, and drops the cache entries that are no longer
    /// needed.
    pub(in crate::sim) fn end_counter_work(
        &mut self,
        id: NodeId,
        hook: &RunningHook,
        is_done: bool,
    ) {
        let bundle = &hook.bundle;
        match (hook.kind, is_done) {
            (HookKind::Prepare | HookKind::Acquire, true) | (HookKind::Split, _) => return,
            (HookKind::Prepare | HookKind::Acquire, false) => {}
            (HookKind::Release, true) => self.flush_counters(id, bundle, usize::MAX),
            (HookKind::Release, false) => self.allow_unflushed_loss(id, bundle),
        }
        let cache = &mut self.node_mut(id).cache;
        cache.prepared.remove(bundle);
        cache.open.remove(bundle);
    }

    fn load_counters(&mut self, id: NodeId, bundle: BundleId, fence: Fence) -> bool {
        if !self.counter_storage.fence(keys_of(&bundle), fence) {
            return false;
        }
        if keys_of(&bundle).next().is_none() {
            return true;
        }
        let caches = self.nodes.iter().enumerate();
        let open = caches.flat_map(|(index, node)| {
            let held = node.cache.open.keys().filter(|held| held.overlaps(&bundle));
            held.map(move |held| (NodeId(index), held.clone()))
        });
        for (holder, held) in open.collect::<Vec<_>>() {
            self.allow_loss_if_dead_or_overdue(holder, &held);
        }
        let mut prepared = self.node(id).cache.prepared.get(&bundle).cloned();
        let mut counters = BTreeMap::new();
        for key in keys_of(&bundle) {
            let warm = prepared.as_mut().and_then(|counts| counts.remove(&key));
            let mut count = warm.unwrap_or_default();
            count.extend(self.counter_storage.get(&key).iter().skip(count.len()));
            let result = self.increments.check(&key, &count);
            self.record_violation(result);
            let counter = Counter {
                stored: count.len(),
                flushing: 0,
                count,
                is_writing: false,
            };
            counters.insert(key, counter);
        }
        let open = Open { fence, counters };
        self.node_mut(id).cache.open.insert(bundle, open);
        true
    }

    /// Writes the first `limit` changed counters of a bundle. A write that storage rejects is lost.
    fn flush_counters(&mut self, id: NodeId, bundle: &BundleId, limit: usize) {
        let node = self.nodes.get_mut(id.0);
        let Some(open) = node.and_then(|node| node.cache.open.get_mut(bundle)) else {
            return;
        };
        let counters = open.counters.iter_mut();
        let changed = counters.filter(|(_, counter)| counter.stored < counter.flushing);
        for (key, counter) in changed.take(limit) {
            let count = counter.count.get(..counter.flushing).unwrap_or_default();
            if self.counter_storage.put(key, open.fence, count) {
                counter.stored = counter.flushing;
            }
        }
    }

    /// Does the part of a hook's work that precedes its panic: `release` writes one counter.
    pub(in crate::sim) fn do_counter_work_until_panic(&mut self, id: NodeId, hook: HookId) {
        self.begin_counter_work(id, hook);
        if let Some(running) = self.node(id).hooks.get(&hook) {
            self.flush_counters(id, &running.bundle.clone(), 1);
        }
    }

    fn allow_loss_if_dead_or_overdue(&mut self, id: NodeId, bundle: &BundleId) {
        if self.handovers.is_exempt(id, bundle, self) {
            self.allow_unflushed_loss(id, bundle);
        }
    }

    /// Allows the loss of the increments of a bundle that only this process has.
    fn allow_unflushed_loss(&mut self, id: NodeId, bundle: &BundleId) {
        let open = self
            .nodes
            .get(id.0)
            .and_then(|node| node.cache.open.get(bundle));
        for (key, counter) in open.into_iter().flat_map(|open| &open.counters) {
            for number in counter.count.iter().skip(counter.stored) {
                self.increments.allow_loss(key, *number);
            }
        }
    }

    /// Drops the cache of a process that ends. A crash may lose all that was not flushed. A
    /// graceful close may lose only the bundles whose hook outlasts the close timeout.
    pub(in crate::sim) fn drop_counters(&mut self, id: NodeId) {
        let bundles: Vec<BundleId> = self.node(id).cache.open.keys().cloned().collect();
        for bundle in bundles {
            if self.node(id).closed.is_none() || self.handovers.runs_hook(id, &bundle) {
                self.allow_unflushed_loss(id, &bundle);
            } else {
                self.allow_loss_if_dead_or_overdue(id, &bundle);
            }
        }
        self.node_mut(id).cache = Cache::default();
    }

    /// Checks every counter of a quiescent cluster, as a client would read it.
    pub(in crate::sim) fn check_counters(&mut self) {
        for key in self.increments.keys() {
            let mut open = self.nodes.iter().flat_map(|node| node.cache.open.values());
            let cached = open.find_map(|open| open.counters.get(&key));
            let count = match cached.filter(|_| !is_write_through(key.1)) {
                Some(counter) => &counter.count,
                None => self.counter_storage.get(&key),
            };
            let result = self.increments.check(&key, count);
            self.record_violation(result);
        }
    }
}
