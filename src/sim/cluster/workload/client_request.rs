//! The requests of clients, and what brokers and storage keep for them.

use crate::ids::{BrokerId, BundleId, Fence, Namespace};
use crate::protocol::{Ask, Ticket};
use crate::sim::cluster::broker::node_id::NodeId;
use std::collections::BTreeMap;

/// A client's request for a key.
#[derive(Clone, Debug)]
pub(in crate::sim) struct ClientRequest {
    /// The request's number. A write writes this number.
    pub(in crate::sim) number: u64,
    pub(in crate::sim) namespace: Namespace,
    pub(in crate::sim) key: u32,
    pub(in crate::sim) operation: Operation,
}

/// What a client does with a key. Each key has a register and a [counter](crate::sim::cluster::data::counters).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum Operation {
    Read,
    Write,
    Increment,
}

/// The reply to a client.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) enum Reply {
    /// The value of the key.
    Value(u64),
    /// The value is written.
    Written,
    /// Nothing was done: this broker does not serve the key, or storage refused it.
    Refused,
}

/// A write request, or its response, in flight.
#[derive(Clone, Debug)]
pub(in crate::sim) struct Write {
    pub(in crate::sim) node: NodeId,
    pub(in crate::sim) access: Access,
    pub(in crate::sim) request: ClientRequest,
}

/// The fence with which an owner uses storage.
#[derive(Clone, Debug)]
pub(in crate::sim) struct Access {
    pub(in crate::sim) broker: BrokerId,
    pub(in crate::sim) bundle: BundleId,
    pub(in crate::sim) fence: Fence,
}

/// The value of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::sim) struct Stored {
    /// The number of writes to the key.
    pub(in crate::sim) version: u64,
    /// The number of the last write; zero before the first.
    pub(in crate::sim) value: u64,
}

/// An owner's copy of a bundle's data, and the fence with which it loaded it.
#[derive(Clone, Debug)]
pub(in crate::sim) struct Memory {
    pub(in crate::sim) fence: Fence,
    pub(in crate::sim) values: BTreeMap<u32, Stored>,
}

/// A request that the workload wants the cluster to submit to a broker.
#[derive(Debug)]
pub(in crate::sim) struct Submission {
    pub(in crate::sim) broker: BrokerId,
    pub(in crate::sim) ticket: Ticket,
    pub(in crate::sim) request: Ask,
}
