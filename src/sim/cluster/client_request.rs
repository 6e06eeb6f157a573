//! The requests of clients, and what brokers and storage keep for them.

use super::node_id::NodeId;
use crate::ids::{BrokerId, BundleId, Fence, Namespace};
use crate::protocol::Ticket;
use std::collections::BTreeMap;

/// The clients' requests and what they know.
#[derive(Debug, Default)]
pub(super) struct Clients {
    pub(super) count: u64,
    /// The requests that wait for a lookup.
    pub(super) looking: BTreeMap<Ticket, ClientRequest>,
    /// Which process served a key at the last lookup. Clients go there again, although the bundle
    /// may have moved.
    pub(super) known: BTreeMap<(Namespace, u32), NodeId>,
}

/// A client's request for a key.
#[derive(Clone, Debug)]
pub(super) struct ClientRequest {
    /// Its number. A write writes this number.
    pub(super) number: u64,
    pub(super) namespace: Namespace,
    pub(super) key: u32,
    pub(super) operation: Operation,
}

/// What a client does with a key. Each key has a register and a [counter](super::counters).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Read,
    Write,
    Increment,
}

/// The reply to a client.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reply {
    /// The value of the key.
    Value(u64),
    /// The value is written.
    Written,
    /// Nothing was done: this broker does not serve the key, or storage refused it.
    Refused,
}

/// A write on its way to storage, or back.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) node: NodeId,
    pub(super) access: Access,
    pub(super) request: ClientRequest,
}

/// The fence with which an owner uses storage.
#[derive(Clone, Debug)]
pub(super) struct Access {
    pub(super) broker: BrokerId,
    pub(super) bundle: BundleId,
    pub(super) fence: Fence,
}

/// The value of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stored {
    /// How often the key was written.
    pub(super) version: u64,
    /// The number of the last write; zero before the first.
    pub(super) value: u64,
}

/// An owner's copy of a bundle's data, and the fence with which it loaded it.
#[derive(Clone, Debug)]
pub(super) struct Memory {
    pub(super) fence: Fence,
    pub(super) values: BTreeMap<u32, Stored>,
}
