//! How a request ends.

use crate::ids::{BrokerId, BundleId, Fence, Namespace, Position, SessionToken};
use crate::log::AppendRefused;
use crate::planner::Barred;
use crate::planner::split::Whole;
use crate::state::{Rejection, Row, State};

/// An answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answer {
    /// It is done, and is in the log.
    Done {
        /// The position of the entry that completed it.
        position: Position,
        /// The fencing token of the new ownership, if there is one.
        fence: Option<Fence>,
    },
    /// The broker that serves the bundle.
    Served {
        /// The bundle.
        bundle: BundleId,
        /// The broker.
        broker: BrokerId,
    },
    /// No broker serves the bundle.
    Nobody {
        /// The bundle.
        bundle: BundleId,
    },
    /// Another change came first.
    Conflict {
        /// Why this one does not count.
        rejection: Rejection,
        /// The row as the other change left it; none if the bundle is gone or the conflict is not
        /// about a bundle.
        row: Option<Row>,
    },
    /// It counted, but another change took over before it was complete.
    Superseded {
        /// The row as it is.
        row: Option<Row>,
    },
    /// Nothing was appended.
    Refused(Refused),
    /// It did not end in time. It may still happen.
    TimedOut {
        /// The row as it is.
        last_seen: Option<Row>,
    },
    /// The drained broker still had bundles when the time was over. It goes on giving them away.
    NotEmpty {
        /// The bundles that it still held or was promised, in order.
        left: Vec<BundleId>,
    },
    /// The broker lost its session. The command may have happened.
    Unknown {
        /// The row as it is.
        last_seen: Option<Row>,
    },
    /// The broker closed before the answer was known.
    Closed,
}

impl Answer {
    /// How it ended, in a word that stays the same in all releases, such as `timed_out`.
    #[must_use]
    pub const fn outcome(&self) -> &'static str {
        match self {
            Self::Done { .. } => "done",
            Self::Served { .. } => "served",
            Self::Nobody { .. } => "nobody",
            Self::Conflict { .. } => "conflict",
            Self::Superseded { .. } => "superseded",
            Self::Refused(_) => "refused",
            Self::TimedOut { .. } => "timed_out",
            Self::NotEmpty { .. } => "not_empty",
            Self::Unknown { .. } => "unknown",
            Self::Closed => "closed",
        }
    }
}

/// Why a request was refused, and nothing was appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The broker has no certain session, or has not read the log to its end. A free bundle that
    /// was to be located or placed gets an owner once the session is certain again.
    #[error("this broker has no certain session yet, or has not read the log to its end")]
    NotReady,
    /// The destination is not alive, or leaves. If this broker did not know it, it has asked the
    /// registry first.
    #[error("{broker} is not alive, or about to leave")]
    NotADestination {
        /// The destination.
        broker: BrokerId,
    },
    /// The destination may not have the bundle.
    #[error("{broker} may not have it, as it {rule}")]
    Barred {
        /// The destination.
        broker: BrokerId,
        /// The [constraint](super::Config::constraints) that says so.
        rule: Barred,
    },
    /// The broker is no member: it has no living session.
    #[error("{broker} has no living session")]
    NotAMember {
        /// The broker.
        broker: BrokerId,
    },
    /// The broker has another session than the client saw.
    #[error("{broker} has session {found}, not {expected}")]
    OtherSession {
        /// The broker.
        broker: BrokerId,
        /// What the client saw.
        expected: SessionToken,
        /// What it is.
        found: SessionToken,
    },
    /// The destination owns the bundle already.
    #[error("{broker} owns it already")]
    OwnerAlready {
        /// The owner.
        broker: BrokerId,
    },
    /// No living broker may take the bundle.
    #[error("no living broker may take it")]
    NoDestination,
    /// The broker cannot be drained: no other broker may take one of its bundles.
    #[error("no other broker may take {bundle}: {}", match .rule {
        Some(rule) => format!("the first candidate {rule}"),
        None => "no other broker is available".to_owned(),
    })]
    NowhereToGo {
        /// The first such bundle.
        bundle: BundleId,
        /// The constraint that bars the first other broker; `None` if there is no other broker.
        rule: Option<Barred>,
    },
    /// There is no such bundle.
    #[error("there is no {bundle}; its keys belong to {covering:?}")]
    Absent {
        /// The bundle.
        bundle: BundleId,
        /// The bundles that contain its keys.
        covering: Vec<BundleId>,
    },
    /// There is no such namespace.
    #[error("there is no namespace {namespace}")]
    UnknownNamespace {
        /// The namespace.
        namespace: Namespace,
    },
    /// The bundle is in a state that does not allow it.
    #[error("{bundle} is {state}")]
    WrongState {
        /// The bundle.
        bundle: BundleId,
        /// Its state.
        state: State,
    },
    /// The cuts do not divide the bundle.
    #[error("the cuts do not lie inside {bundle}")]
    NotAPartition {
        /// The bundle.
        bundle: BundleId,
    },
    /// The bundles do not lie next to each other in one namespace.
    #[error("{left} and {right} are no neighbours")]
    NotNeighbours {
        /// The first of them.
        left: BundleId,
        /// The second.
        right: BundleId,
    },
    /// The bundles have different owners.
    #[error("{left} and {right} have different owners; transfer one of them first")]
    OwnersDiffer {
        /// The first of them.
        left: BundleId,
        /// The second.
        right: BundleId,
    },
    /// Fixed [partitions](crate::Partitions) cannot be split or merged.
    #[error("{namespace} holds fixed partitions, which cannot be split or merged")]
    FixedPartitions {
        /// Their namespace.
        namespace: Namespace,
    },
    /// The namespace exists with another number of [partitions](crate::Partitions).
    #[error("{namespace} already exists with {found} partitions")]
    PartitionCount {
        /// Their namespace.
        namespace: Namespace,
        /// How many it has.
        found: usize,
    },
    /// The log follows older rules than the command needs.
    #[error("this needs version {needed} of the rules, which not all brokers know yet")]
    OlderRules {
        /// The version that the command needs.
        needed: u32,
    },
    /// The split strategy finds no place to cut.
    #[error("{bundle} stays whole: {why}")]
    StaysWhole {
        /// The bundle.
        bundle: BundleId,
        /// Why.
        why: Whole,
    },
    /// The namespace has another version than the client saw.
    #[error("{namespace} was last changed at {found}, not at {expected}")]
    StaleNamespace {
        /// The namespace.
        namespace: Namespace,
        /// What the client saw.
        expected: Position,
        /// What it is; [`Position::ZERO`] if it is absent.
        found: Position,
    },
    /// The bundle has another version than the client saw.
    #[error("{bundle} was last changed at {found}, not at {expected}")]
    StaleVersion {
        /// The bundle.
        bundle: BundleId,
        /// What the client saw.
        expected: Position,
        /// What it is.
        found: Position,
    },
    /// The log refuses the entry.
    #[error("the log does not take it: {0}")]
    Log(#[from] AppendRefused),
    /// Too many requests wait already.
    #[error("too many requests wait already")]
    TooMany,
    /// The broker is leaving.
    #[error("this broker is leaving")]
    Leaving,
}
