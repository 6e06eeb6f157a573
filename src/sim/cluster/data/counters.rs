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

use super::counter_cache::{Cache, Count, Counter, Open, Put};
use super::registers::{is_write_through, keys_of};
use crate::ids::{BundleId, Fence};
use crate::protocol::{self, HookId};
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::{Checkers, Key};
use crate::sim::cluster::faults::active::ActiveFaults;
use crate::sim::cluster::faults::hook_fault::HookKind;
use crate::sim::cluster::hooks::running_hook::RunningHook;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::world::World;
use std::collections::BTreeMap;

/// The simulated application's durable counters, one for each key. Each process has its own
/// [`Cache`] of them.
#[derive(Debug, Default)]
pub(in crate::sim) struct Counters {
    storage: CounterStorage,
}

impl Counters {
    /// Returns whether `cache` has unflushed increments of `bundle` that storage will reject,
    /// because it has seen a higher fencing token.
    pub(in crate::sim) fn is_fenced_off(&self, cache: &Cache, bundle: &BundleId) -> bool {
        let Some(open) = cache.open.get(bundle) else {
            return false;
        };
        let mut stored = cache
            .unflushed(bundle)
            .filter_map(|key| self.storage.0.get(key));
        stored.any(|(highest, _)| *highest > open.fence)
    }

    /// Handles the arrival of a write-through increment at storage, and acknowledges it if it is
    /// stored. If storage rejects the fencing token, returns the event that tells the writer so.
    pub(in crate::sim) fn on_put(
        &mut self,
        world: &mut World,
        faults: &ActiveFaults,
        checkers: &mut Checkers,
        put: Put,
    ) -> Option<protocol::Event> {
        let is_reachable = faults.broken_hooks().storage_cut <= world.now();
        let is_stored = is_reachable && self.storage.put(&put.key, put.fence, &put.count);

        if is_stored
            && world.node(put.node).state != ProcessState::Ended
            && let Some(&number) = put.count.last()
        {
            world.trace_node(put.node, format_args!("stores increment {number}"));
            checkers.increments.acknowledged(&put.key, number);
        }
        let cache = &mut world.node_mut(put.node).cache;
        if let Some(counter) = cache.counter(&put.bundle, put.fence, &put.key) {
            counter.is_writing = false;
            if is_stored {
                counter.stored = put.count.len();
                counter.count = put.count;
            }
        }
        let is_rejected = is_reachable && !is_stored;
        is_rejected.then_some(protocol::Event::FenceRejected {
            bundle: put.bundle,
            fence: put.fence,
        })
    }

    /// Does a hook's initial work on the counters: `prepare` reads them, `acquire` fences and loads
    /// them, and `release` notes what to flush. Returns `false` if storage rejects the fencing
    /// token.
    pub(in crate::sim) fn begin_counter_work(
        &mut self,
        world: &mut World,
        checkers: &mut Checkers,
        id: NodeId,
        hook: HookId,
    ) -> bool {
        let Some(running) = world.node(id).hooks.get(&hook) else {
            return true;
        };
        let bundle = running.bundle.clone();
        let fence = running.fence;
        match running.kind {
            HookKind::Prepare => {
                let read = |key| (Key::clone(&key), self.storage.get(&key).to_vec());
                let counts = keys_of(&bundle).map(read).collect();
                world.node_mut(id).cache.prepared.insert(bundle, counts);
            }
            HookKind::Acquire => return self.load_counters(world, checkers, id, bundle, fence),
            HookKind::Split => {}
            HookKind::Release => {
                let open = world.node_mut(id).cache.open.get_mut(&bundle);
                for counter in open.into_iter().flat_map(|open| open.counters.values_mut()) {
                    counter.flushing = counter.count.len();
                }
            }
        }
        true
    }

    /// Does a hook's final work on the counters. `is_done` says whether the hook succeeded. A
    /// successful `release` flushes them. Any `release`, and a failed `prepare` or `acquire`, drops
    /// them from the cache.
    pub(in crate::sim) fn end_counter_work(
        &mut self,
        world: &mut World,
        checkers: &mut Checkers,
        id: NodeId,
        hook: &RunningHook,
        is_done: bool,
    ) {
        let bundle = &hook.bundle;
        match (hook.kind, is_done) {
            (HookKind::Prepare | HookKind::Acquire, true) | (HookKind::Split, _) => return,
            (HookKind::Prepare | HookKind::Acquire, false) => {}
            (HookKind::Release, true) => self.flush_counters(world, id, bundle, usize::MAX),
            (HookKind::Release, false) => allow_unflushed_loss(world, checkers, id, bundle),
        }
        // Without a pool, `release` hides a rejected flush, so its broker cannot know of the loss.
        let is_hidden = is_done && world.pool.is_none();
        if world.node(id).cache.is_dirty(bundle) && !is_hidden {
            checkers.losses.on_loss(world, id, bundle);
        }
        let cache = &mut world.node_mut(id).cache;
        cache.prepared.remove(bundle);
        cache.open.remove(bundle);
    }

    fn load_counters(
        &mut self,
        world: &mut World,
        checkers: &mut Checkers,
        id: NodeId,
        bundle: BundleId,
        fence: Fence,
    ) -> bool {
        if !self.storage.fence(keys_of(&bundle), fence) {
            return false;
        }
        if keys_of(&bundle).next().is_none() {
            return true;
        }
        let caches = world.nodes.iter().enumerate();
        let open = caches.flat_map(|(index, node)| {
            let held = node.cache.open.keys().filter(|held| held.overlaps(&bundle));
            held.map(move |held| (NodeId(index), held.clone()))
        });
        for (holder, held) in open.collect::<Vec<_>>() {
            allow_loss_if_dead_or_overdue(world, checkers, holder, &held);
        }
        let mut prepared = world.node(id).cache.prepared.get(&bundle).cloned();
        let mut counters = BTreeMap::new();
        for key in keys_of(&bundle) {
            let warm = prepared.as_mut().and_then(|counts| counts.remove(&key));
            let mut count = warm.unwrap_or_default();
            count.extend(self.storage.get(&key).iter().skip(count.len()));
            let result = checkers.increments.check(&key, &count);
            checkers.record_violation(result);
            let counter = Counter {
                stored: count.len(),
                flushing: 0,
                count,
                is_writing: false,
            };
            counters.insert(key, counter);
        }
        let open = Open { fence, counters };
        world.node_mut(id).cache.open.insert(bundle, open);
        true
    }

    /// Writes the first `limit` changed counters of a bundle. A write that storage rejects is lost.
    fn flush_counters(&mut self, world: &mut World, id: NodeId, bundle: &BundleId, limit: usize) {
        let node = world.nodes.get_mut(id.0);
        let Some(open) = node.and_then(|node| node.cache.open.get_mut(bundle)) else {
            return;
        };
        let counters = open.counters.iter_mut();
        let changed = counters.filter(|(_, counter)| counter.stored < counter.flushing);
        for (key, counter) in changed.take(limit) {
            let count = counter.count.get(..counter.flushing).unwrap_or_default();
            if self.storage.put(key, open.fence, count) {
                counter.stored = counter.flushing;
            }
        }
    }

    /// Does the part of a hook's work that precedes its panic: `release` writes one counter.
    pub(in crate::sim) fn do_counter_work_until_panic(
        &mut self,
        world: &mut World,
        checkers: &mut Checkers,
        id: NodeId,
        hook: HookId,
    ) {
        self.begin_counter_work(world, checkers, id, hook);
        if let Some(running) = world.node(id).hooks.get(&hook) {
            self.flush_counters(world, id, &running.bundle.clone(), 1);
        }
    }

    /// Checks every counter of a quiescent cluster, as a client would read it.
    pub(in crate::sim) fn check_counters(&mut self, world: &World, checkers: &mut Checkers) {
        for key in checkers.increments.keys() {
            let mut open = world.nodes.iter().flat_map(|node| node.cache.open.values());
            let cached = open.find_map(|open| open.counters.get(&key));
            let count = match cached.filter(|_| !is_write_through(key.1)) {
                Some(counter) => &counter.count,
                None => self.storage.get(&key),
            };
            let result = checkers.increments.check(&key, count);
            checkers.record_violation(result);
        }
    }
}

/// The stored counters, each with the highest fencing token that it has seen.
#[derive(Debug, Default)]
struct CounterStorage(BTreeMap<Key, (Fence, Count)>);

impl CounterStorage {
    fn get(&self, key: &Key) -> &[u64] {
        self.0.get(key).map_or(&[], |(_, count)| count)
    }

    /// Raises the fencing token of all `keys` to `fence`. Returns `false` and changes nothing if
    /// any of them has seen a higher token.
    fn fence(&mut self, keys: impl Iterator<Item = Key> + Clone, fence: Fence) -> bool {
        let mut known = keys.clone().filter_map(|key| self.0.get(&key));
        if known.any(|(highest, _)| *highest > fence) {
            return false;
        }
        for key in keys {
            self.0.entry(key).or_default().0 = fence;
        }
        true
    }

    /// Overwrites a counter. Returns `false` and changes nothing if the key has seen a higher
    /// fencing token.
    fn put(&mut self, key: &Key, fence: Fence, count: &[u64]) -> bool {
        let stored = self.0.entry(key.clone()).or_default();
        let is_accepted = fence >= stored.0;
        if is_accepted {
            *stored = (fence, count.to_vec());
        }
        is_accepted
    }
}

/// Increments a counter for a client at the process that serves it.
pub(in crate::sim) fn increment(
    world: &mut World,
    checkers: &mut Checkers,
    id: NodeId,
    bundle: BundleId,
    fence: Fence,
    key: Key,
) {
    let number = checkers.increments.next_number();
    let counter = world.node_mut(id).cache.counter(&bundle, fence, &key);
    let Some(counter) = counter.filter(|counter| !counter.is_writing) else {
        return;
    };
    if !is_write_through(key.1) {
        counter.count.push(number);
        world.trace_node(id, format_args!("caches increment {number} of {bundle}"));
        checkers.increments.acknowledged(&key, number);
        return allow_loss_if_dead_or_overdue(world, checkers, id, &bundle);
    }
    counter.is_writing = true;
    let put = Put {
        count: counter.count.iter().copied().chain([number]).collect(),
        node: id,
        bundle,
        fence,
        key,
    };
    let delay = world.draw_write_delay();
    world.queue.schedule(delay, Event::Put(put));
}

fn allow_loss_if_dead_or_overdue(
    world: &World,
    checkers: &mut Checkers,
    id: NodeId,
    bundle: &BundleId,
) {
    if checkers.is_dead_or_overdue(world, id, bundle) {
        allow_unflushed_loss(world, checkers, id, bundle);
    }
}

/// Tells the checker that the increments of `bundle` that the process has not flushed may be lost.
fn allow_unflushed_loss(world: &World, checkers: &mut Checkers, id: NodeId, bundle: &BundleId) {
    let open = world
        .nodes
        .get(id.0)
        .and_then(|node| node.cache.open.get(bundle));
    for (key, counter) in open.into_iter().flat_map(|open| &open.counters) {
        for number in counter.count.iter().skip(counter.stored) {
            checkers.increments.allow_loss(key, *number);
        }
    }
}

/// Drops the cache of a process that ends. A crash may lose all that was not flushed. A
/// graceful close may lose only the bundles whose hook outlasts the close timeout.
pub(in crate::sim) fn drop_counters(world: &mut World, checkers: &mut Checkers, id: NodeId) {
    let bundles: Vec<BundleId> = world.node(id).cache.open.keys().cloned().collect();
    for bundle in bundles {
        if world.node(id).closed.is_none() || checkers.runs_hook(id, &bundle) {
            allow_unflushed_loss(world, checkers, id, &bundle);
        } else {
            allow_loss_if_dead_or_overdue(world, checkers, id, &bundle);
        }
    }
    world.node_mut(id).cache = Cache::default();
}
