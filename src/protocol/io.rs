//! Requests to a broker, answers of the registry, and what a broker reports about itself.

use crate::clock::Tick;
use crate::ids::{
    BrokerId, BundleId, Cuts, Epoch, Fence, Holder, Namespace, Position, SessionToken,
};
use crate::log::Members;
use crate::registry;

/// Names a request, and comes back with its answer. The caller counts tickets, and uses none twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// An answer of the registry. `sent_at` is when it was asked.
#[derive(Debug)]
pub enum RegistryAnswer {
    /// To [`Effect::Register`](super::Effect::Register).
    Registered {
        /// When it was asked.
        sent_at: Tick,
        /// The new session.
        result: Result<SessionToken, registry::Error>,
    },
    /// To [`Effect::Renew`](super::Effect::Renew).
    Renewed {
        /// When it was asked.
        sent_at: Tick,
        /// The session.
        session: SessionToken,
        /// Whether it lives.
        result: Result<(), registry::Error>,
    },
    /// To [`Effect::ListMembers`](super::Effect::ListMembers).
    Members {
        /// The request.
        request: u64,
        /// The list.
        result: Result<Members, registry::Error>,
    },
    /// To [`Effect::Campaign`](super::Effect::Campaign).
    Campaigned {
        /// The session.
        session: SessionToken,
        /// The epoch; none if another broker leads.
        result: Result<Option<Epoch>, registry::Error>,
    },
}

/// What a client can ask of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Create a namespace.
    CreateNamespace {
        /// The namespace.
        namespace: Namespace,
        /// Where its bundles meet; none for one bundle.
        cuts: Option<Cuts>,
        /// The version that the client saw, as
        /// [`Protocol::version_of`](super::Protocol::version_of) gives it: [`Position::ZERO`] if it
        /// was absent. None for any version.
        expected: Option<Position>,
    },
    /// Delete a namespace and all its bundles.
    DeleteNamespace {
        /// The namespace.
        namespace: Namespace,
        /// The version that the client saw; none for any version.
        expected: Option<Position>,
    },
    /// Drain a broker: it gets no more bundles and gives away those that it has, until its process
    /// ends.
    Drain {
        /// The broker.
        broker: BrokerId,
        /// The session that the client saw; none for any session.
        expected: Option<SessionToken>,
    },
    /// Change who owns a bundle.
    Bundle {
        /// The bundle.
        bundle: BundleId,
        /// The version that the client saw; none for any version.
        expected: Option<Position>,
        /// The change.
        action: Action,
    },
    /// Which broker owns the bundle?
    Owner {
        /// The bundle.
        bundle: BundleId,
    },
    /// Which broker owns the bundle that contains this key? Assigns the bundle if it is free.
    Locate {
        /// The namespace.
        namespace: Namespace,
        /// The key.
        key: u32,
    },
}

/// What to do with a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Give a free bundle to a broker.
    Assign {
        /// The broker; none leaves the choice to placement.
        destination: Option<BrokerId>,
    },
    /// Move an owned bundle to another broker. To name its owner withdraws its offer.
    Transfer {
        /// The broker.
        destination: BrokerId,
    },
    /// Take a bundle from its owner and leave it free.
    Unload,
    /// Divide an owned bundle.
    Split {
        /// Where its children meet.
        cuts: Cuts,
    },
}

/// A request to make one bundle of two neighbours that one broker owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merge {
    /// One of them.
    pub bundle: BundleId,
    /// Its version as the client saw it; none for any version.
    pub expected: Option<Position>,
    /// The other one, on either side.
    pub neighbour: BundleId,
}

/// How a broker closed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CloseReport {
    /// The bundles that it still owned when its time was over.
    pub left: Vec<BundleId>,
}

/// A dead session, and how long the leader waits before it takes what the session holds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wait {
    /// The session and its broker.
    pub holder: Holder,
    /// How many bundles it holds.
    pub bundles: usize,
    /// When this leader first saw it dead, by its own clock.
    pub since: Tick,
    /// When the leader takes its bundles. It takes those in flight earlier, by the
    /// [grace](super::Config::reclaim_grace) for the broker's return.
    pub until: Tick,
}

/// Whether a bundle is this broker's, now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mine {
    /// It is. Hand the fence to storage with every write.
    Yes {
        /// The fencing token.
        fence: Fence,
    },
    /// It is not.
    No(NotMine),
    /// Unknown: the session may be over, and the bundle another broker's.
    Unknown,
}

/// Why a bundle is not this broker's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotMine {
    /// This broker does not hold it. Another one does, or none does, or there is no such bundle: a
    /// look-up says which.
    NotHeld,
    /// It is not yet: the acquire hook runs first.
    Acquiring,
    /// It was, and is being released.
    LettingGo,
}
