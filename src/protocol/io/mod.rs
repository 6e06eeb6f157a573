//! Requests to a broker, answers of the registry, and what a broker reports about itself.

pub(super) mod answer;
pub(super) mod ask;
pub(super) mod close_report;
pub(super) mod config;
pub(super) mod counters;
pub(super) mod event;
pub(super) mod hook;
pub(super) mod output;
pub(super) mod startup;
pub(super) mod timers;
pub(super) mod touched;
pub(super) mod waiting_calls;

use crate::clock::Tick;
use crate::ids::{
    BrokerId, BundleId, Cuts, Epoch, Fence, Holder, Namespace, Position, SessionToken,
};
use crate::log::Members;
use crate::registry;

/// Correlates a request with its answer. The caller must not reuse tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// A response from the registry. `sent_at` is when the request was sent.
#[derive(Debug)]
pub enum RegistryAnswer {
    /// The response to [`Effect::Register`](crate::protocol::Effect::Register).
    Registered {
        /// When the request was sent.
        sent_at: Tick,
        /// The token of the new session, or the reason why the registration failed.
        result: Result<SessionToken, registry::Error>,
    },
    /// The response to [`Effect::Renew`](crate::protocol::Effect::Renew).
    Renewed {
        /// When the request was sent.
        sent_at: Tick,
        /// The session whose lease was to be renewed.
        session: SessionToken,
        /// `Ok` if the lease was renewed. An error means that the session has ended, or that the
        /// call failed.
        result: Result<(), registry::Error>,
    },
    /// The response to [`Effect::ListMembers`](crate::protocol::Effect::ListMembers).
    Members {
        /// The number of the request that this response answers.
        request: u64,
        /// The live members and the leader, or the reason why they could not be listed.
        result: Result<Members, registry::Error>,
    },
    /// The response to [`Effect::Campaign`](crate::protocol::Effect::Campaign).
    Campaigned {
        /// The session that ran for leader.
        session: SessionToken,
        /// The epoch in which the session leads, or `None` if another broker is the leader.
        result: Result<Option<Epoch>, registry::Error>,
    },
}

/// A client's request to a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Create a namespace.
    CreateNamespace {
        /// The namespace to create.
        namespace: Namespace,
        /// The boundaries of the namespace's bundles; `None` for a single bundle.
        cuts: Option<Cuts>,
        /// The version that the client saw, as returned by
        /// [`Protocol::version_of`](crate::protocol::Protocol::version_of): [`Position::ZERO`] if
        /// the namespace did not exist. `None` matches any version.
        expected: Option<Position>,
    },
    /// Delete a namespace and all its bundles.
    DeleteNamespace {
        /// The namespace to delete.
        namespace: Namespace,
        /// The version that the client saw; `None` matches any version.
        expected: Option<Position>,
    },
    /// Drain a broker: it hands over its bundles and receives no more until its process exits or
    /// the drain is ended.
    Drain {
        /// The broker to drain.
        broker: BrokerId,
        /// The session that the client saw; `None` matches any session.
        expected: Option<SessionToken>,
    },
    /// Change who owns a bundle.
    Bundle {
        /// The bundle to change.
        bundle: BundleId,
        /// The version that the client saw; `None` matches any version.
        expected: Option<Position>,
        /// The assignment, transfer, unload or split to carry out.
        action: Action,
    },
    /// Look up the owner of a bundle.
    Owner {
        /// The bundle to look up.
        bundle: BundleId,
    },
    /// Look up the owner of the bundle that contains a key, and assign the bundle if it is free.
    Locate {
        /// The namespace that contains the key.
        namespace: Namespace,
        /// The key to look up, usually the hash of a topic's name.
        key: u32,
    },
}

/// What to do with a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Assign a free bundle to a broker.
    Assign {
        /// The broker that is to own the bundle, or `None` to let placement choose.
        destination: Option<BrokerId>,
    },
    /// Move an owned bundle to another broker. Naming the current owner withdraws the offer.
    Transfer {
        /// The broker that is to own the bundle.
        destination: BrokerId,
    },
    /// Take a bundle from its owner and leave it free.
    Unload,
    /// Divide an owned bundle.
    Split {
        /// The keys at which the bundle is divided.
        cuts: Cuts,
    },
}

/// A request to merge two adjacent bundles that one broker owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merge {
    /// One of the two bundles to merge.
    pub bundle: BundleId,
    /// The version of `bundle` as the client saw it; `None` matches any version.
    pub expected: Option<Position>,
    /// The adjacent bundle, on either side.
    pub neighbour: BundleId,
}

/// A dead session, and how long the leader waits before taking over its bundles.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wait {
    /// The dead session and its broker.
    pub holder: Holder,
    /// The number of bundles that the dead session still holds.
    pub bundles: usize,
    /// When this leader first saw that the session was dead, by its own clock.
    pub since: Tick,
    /// When the leader takes over the session's `Owned` bundles. Bundles in flight can be taken
    /// over earlier, because they skip the [grace period](crate::protocol::Config::reclaim_grace)
    /// for the broker's return.
    pub until: Tick,
}

/// Whether this broker owns a bundle now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mine {
    /// This broker owns the bundle. Pass the fencing token to storage with every write.
    Yes {
        /// The fencing token of this broker's ownership.
        fence: Fence,
    },
    /// This broker does not serve the bundle.
    No(NotMine),
    /// The session may have expired, so another broker may own the bundle.
    Unknown,
}

/// Why this broker does not own a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotMine {
    /// This broker does not hold the bundle. A lookup shows whether it has another owner, has none,
    /// or does not exist.
    NotHeld,
    /// The `acquire` hook has not finished yet.
    Acquiring,
    /// The bundle is being released.
    #[doc(alias = "Releasing")]
    LettingGo,
}
