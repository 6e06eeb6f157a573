//! A register for each key, which clients read and write.
//!
//! An owner answers reads from memory, as brokers do: it loads the stored data when it acquires a
//! bundle, and adds its own writes. So a former owner that still answers would return old values.
//! Writes go to storage, which refuses former owners.

use crate::ids::{BundleId, Fence, Namespace};
use crate::protocol::Hook;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::{Checkers, Fences, Key, Violation};
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::workload::client_request::{
    Access, ClientRequest, Memory, Operation, Reply, Stored, Write,
};
use crate::sim::cluster::world::World;
use std::collections::BTreeMap;

/// How many keys clients use, spread evenly over the key space.
pub(in crate::sim) const KEY_COUNT: u32 = 16;

/// Returns the client key with this index, modulo [`KEY_COUNT`].
pub(in crate::sim) const fn key(index: u32) -> u32 {
    (index % KEY_COUNT) * (u32::MAX / KEY_COUNT)
}

/// The keys of a bundle that clients use.
pub(in crate::sim) fn keys_of(bundle: &BundleId) -> impl Iterator<Item = Key> + Clone {
    let keys = (0..KEY_COUNT)
        .map(key)
        .filter(|key| bundle.range().contains(*key));
    keys.map(|key| (bundle.namespace().clone(), key))
}

/// Returns whether a key's counter is written to storage before an increment is acknowledged. That
/// holds for every fourth client key.
pub(in crate::sim) const fn is_write_through(key: u32) -> bool {
    key / (u32::MAX / KEY_COUNT) % 4 == 3
}

#[derive(Debug, Default)]
struct Cell {
    highest: Fence,
    stored: Stored,
}

/// The simulated application's durable registers, each with a value and the highest fencing token
/// that it has seen.
#[derive(Debug, Default)]
pub(in crate::sim) struct Registers {
    cells: BTreeMap<(Namespace, u32), Cell>,
    pub(in crate::sim) written: u64,
    pub(in crate::sim) refused: u64,
}

impl Registers {
    /// Handles the arrival of a client's write at storage: stores it unless its fencing token is
    /// outdated, and schedules the response to the broker.
    pub(in crate::sim) fn store_write(
        &mut self,
        world: &mut World,
        checkers: &mut Checkers,
        write: Write,
    ) {
        let ClientRequest { key, number, .. } = write.request;
        let fences = &world.history.fences;
        let result = self.write(&write.access, key, number, fences);
        match result {
            Ok(stored) => {
                let delay = world.rng.between(world.delays.log);
                world.queue.schedule(delay, Event::Written(write, stored));
            }
            Err(violation) => checkers.record_violation(Err(violation)),
        }
    }

    /// Loads a bundle's registers into a process's memory for `acquire`, which fences off earlier
    /// owners, or drops them for `release`. Returns `false` if storage rejects the fencing token.
    pub(in crate::sim) fn load_or_drop_registers(
        &mut self,
        world: &mut World,
        checkers: &mut Checkers,
        id: NodeId,
        hook: &Hook,
    ) -> bool {
        match hook {
            Hook::Acquire { bundle, fence } => {
                let access = Access {
                    broker: world.node(id).broker.clone(),
                    bundle: bundle.clone(),
                    fence: *fence,
                };
                match self.load(&access, &world.history.fences) {
                    Ok(Some(values)) => {
                        let memory = Memory {
                            fence: *fence,
                            values,
                        };
                        world.node_mut(id).memory.insert(access.bundle, memory);
                        true
                    }
                    Ok(None) => false,
                    Err(violation) => {
                        checkers.record_violation(Err(violation));
                        false
                    }
                }
            }
            Hook::Release { bundle, .. } => {
                world.node_mut(id).memory.remove(bundle);
                true
            }
            Hook::Split { .. } => true,
        }
    }

    /// Loads a bundle's registers for a new owner, and fences off earlier owners. Returns `None` if
    /// a later owner has already fenced off the new one.
    fn load(
        &mut self,
        access: &Access,
        fences: &Fences,
    ) -> Result<Option<BTreeMap<u32, Stored>>, Violation> {
        let mut loaded = BTreeMap::new();
        for (_, key) in keys_of(&access.bundle) {
            match self.open(access, key, fences)? {
                Some(cell) => _ = loaded.insert(key, cell.stored),
                None => return Ok(None),
            }
        }
        Ok(Some(loaded))
    }

    /// Writes a register, and returns its new value and version, or `None` if the write comes from
    /// a former owner that is fenced off.
    fn write(
        &mut self,
        access: &Access,
        key: u32,
        value: u64,
        fences: &Fences,
    ) -> Result<Option<Stored>, Violation> {
        let Some(cell) = self.open(access, key, fences)? else {
            self.refused += 1;
            return Ok(None);
        };
        cell.stored.version += 1;
        cell.stored.value = value;
        let stored = cell.stored;
        self.written += 1;
        Ok(Some(stored))
    }

    /// Raises a register's fencing token to that of `access`, and returns the register. Returns
    /// `None` if it has seen a higher token, or a violation if that rejects the current owner.
    fn open(
        &mut self,
        access: &Access,
        key: u32,
        fences: &Fences,
    ) -> Result<Option<&mut Cell>, Violation> {
        let namespace = access.bundle.namespace();
        let cell = self.cells.entry((namespace.clone(), key)).or_default();
        if access.fence >= cell.highest {
            cell.highest = access.fence;
            return Ok(Some(cell));
        }
        if fences.is_former(namespace, key, access.fence) {
            return Ok(None);
        }
        Err(Violation::OwnerRefused {
            highest: cell.highest,
            broker: access.broker.clone(),
            bundle: access.bundle.clone(),
            fence: access.fence,
        })
    }
}

/// Handles a client's request at a process: answers a read from memory, or sends a write to
/// storage. Refuses the request if the process does not serve the key.
pub(in crate::sim) fn serve_register(
    world: &mut World,
    checkers: &mut Checkers,
    id: NodeId,
    request: ClientRequest,
) {
    let now = world.now();
    let node = world.node(id);
    if node.state == ProcessState::Ended {
        return send_reply(world, checkers, request, Reply::Refused);
    }
    let table = node.protocol.table();
    let bundle = table.at_key(&request.namespace, request.key);
    let served = bundle.and_then(|(bundle, _)| {
        let fence = node.is_mine(now, bundle)?;
        let memory = node
            .memory
            .get(bundle)
            .filter(|memory| memory.fence == fence)?;
        let stored = memory.values.get(&request.key).copied();
        Some((bundle.clone(), fence, stored.unwrap_or_default()))
    });
    match served {
        None => send_reply(world, checkers, request, Reply::Refused),
        Some((bundle, fence, _)) if request.operation == Operation::Write => {
            send_write(world, id, bundle, fence, request)
        }
        Some((_, _, stored)) => send_reply(world, checkers, request, Reply::Value(stored.value)),
    }
}

/// Sends an owner's write to storage.
fn send_write(
    world: &mut World,
    node: NodeId,
    bundle: BundleId,
    fence: Fence,
    request: ClientRequest,
) {
    let delay = world.draw_write_delay();
    let broker = world.node(node).broker.clone();
    let access = Access {
        broker,
        bundle,
        fence,
    };
    let write = Write {
        node,
        access,
        request,
    };
    world.queue.schedule(delay, Event::Write(write));
}

/// Delivers storage's response to the owner, which updates its memory and replies to the
/// client.
pub(in crate::sim) fn on_written(
    world: &mut World,
    checkers: &mut Checkers,
    write: Write,
    stored: Option<Stored>,
) {
    let node = world.node_mut(write.node);
    match node.state {
        // The client never gets a reply, and never knows whether the write was done.
        ProcessState::Ended => return,
        ProcessState::Paused => return node.mailbox.push(Event::Written(write, stored)),
        ProcessState::Running => {}
    }
    let Some(stored) = stored else {
        return send_reply(world, checkers, write.request, Reply::Refused);
    };
    let memory = node.memory.get_mut(&write.access.bundle);
    if let Some(memory) = memory.filter(|memory| memory.fence == write.access.fence) {
        let kept = memory.values.entry(write.request.key).or_default();
        // Responses may arrive out of order.
        if kept.version < stored.version {
            *kept = stored;
        }
    }
    send_reply(world, checkers, write.request, Reply::Written);
}

/// Sends a reply to a client. Some replies get lost: the client then does not know whether its
/// request was done.
fn send_reply(world: &mut World, checkers: &mut Checkers, request: ClientRequest, reply: Reply) {
    // Fencing protects storage from a second owner, but not reads from memory.
    let in_doubt = request.operation == Operation::Read && checkers.may_have_two_owners(world);
    if in_doubt || world.rng.per_mille(20) {
        let namespace = &request.namespace;
        let key = request.key;
        return checkers.reads.abandon_read(namespace, key, request.number);
    }
    let delay = world.rng.between(world.delays.log);
    world.queue.schedule(delay, Event::Reply(request, reply));
}
