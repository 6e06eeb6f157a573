//! The requests of clients, and what brokers and storage keep for them.

use crate::ids::{BrokerId, BundleId, Fence, Namespace};
use crate::protocol::{Ask, Ticket};
use crate::sim::cluster::broker::node_id::NodeId;
use std::collections::BTreeMap;

/// A client's request for a key.
#[derive(Clone, Debug)]
pub(in crate::sim) struct ClientRequest {
    /// The request's unique number, which a write also uses as its value.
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

/// A broker's reply to a simulated client's read or write.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) enum Reply {
    /// A read succeeded, and returned this value.
    Value(u64),
    /// Storage accepted the client's write.
    Written,
    /// The request had no effect, because the broker does not serve the key, or storage rejected
    /// its fencing token.
    Refused,
}

/// A client's write on its way from a broker to storage, or back with the response.
#[derive(Clone, Debug)]
pub(in crate::sim) struct Write {
    pub(in crate::sim) node: NodeId,
    pub(in crate::sim) access: Access,
    pub(in crate::sim) request: ClientRequest,
}

/// The broker, bundle and fencing token of an access to storage.
#[derive(Clone, Debug)]
pub(in crate::sim) struct Access {
    pub(in crate::sim) broker: BrokerId,
    pub(in crate::sim) bundle: BundleId,
    pub(in crate::sim) fence: Fence,
}

/// The stored value of a key's register, and its version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::sim) struct Stored {
    /// The number of writes to the key.
    pub(in crate::sim) version: u64,
    /// The register's value: the request number of the last write, or zero before the first.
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
