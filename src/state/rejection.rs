//! Why an entry was rejected.

use super::record::State;
use super::rules::{By, Term};
use crate::ids::{BrokerId, BundleId, Epoch, Namespace, Position, SessionToken};

/// Why an entry was rejected. If several reasons apply, this is the first one found.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// The author had not seen the bundle's latest change.
    #[error("{bundle} was last changed at {found}, not at {expected}")]
    StaleVersion {
        /// The bundle that the entry tried to change.
        bundle: BundleId,
        /// The version of the bundle's row that the author saw.
        expected: Position,
        /// The current version of the bundle's row.
        found: Position,
    },
    /// The rules have no transition between the two states. Entries with a leader's epoch have
    /// different transitions than ordinary ones.
    #[error("{bundle} cannot go from {from} to {to}{}", if *.forced { " by force" } else { "" })]
    InvalidTransition {
        /// The bundle that the entry tried to change.
        bundle: BundleId,
        /// The bundle's current state.
        from: State,
        /// The state that the entry asked for.
        to: State,
        /// Whether the author writes as leader.
        forced: bool,
    },
    /// The transition exists, but this author may not make it.
    #[error("{bundle} can be changed in this way only by {}", expected_author(*.needed))]
    WrongAuthor {
        /// The bundle that the entry tried to change.
        bundle: BundleId,
        /// Who may make the transition.
        needed: By,
    },
    /// The new record violates a condition of the transition.
    #[error("{bundle} {}", violation(*.term))]
    TermBroken {
        /// The bundle that the entry tried to change.
        bundle: BundleId,
        /// The violated condition.
        term: Term,
    },
    /// The cuts do not partition the bundle.
    #[error("the cuts do not partition {bundle}")]
    NotAPartition {
        /// The bundle that the entry tried to divide.
        bundle: BundleId,
    },
    /// A newer session of the author's broker has already written entries.
    #[error("stale session {session} of {broker}: superseded by session {highest}")]
    StaleSession {
        /// The broker that wrote the rejected entry.
        broker: BrokerId,
        /// The outdated session in which the entry was written.
        session: SessionToken,
        /// The broker's newest session that has written an entry.
        highest: SessionToken,
    },
    /// A newer leader has already written entries.
    #[error("stale epoch {epoch}: superseded by epoch {highest}")]
    StaleEpoch {
        /// The outdated epoch in which the entry was written.
        epoch: Epoch,
        /// The newest epoch in which a leader has written an entry.
        highest: Epoch,
    },
    /// Only a leader may write this entry, and it has no epoch.
    #[error("only a leader may write this, but the entry has no epoch")]
    NoEpoch,
    /// The entry tried to create a bundle whose keys belong to existing bundles.
    #[error("its keys belong to {} already", list(.bundles))]
    Overlaps {
        /// The existing bundles that overlap the new one.
        bundles: Vec<BundleId>,
    },
    /// The entry changes the same bundle twice.
    #[error("the entry changes {bundle} twice")]
    DuplicateBundle {
        /// The bundle that is changed twice.
        bundle: BundleId,
    },
    /// The entry has no changes, or more than [`CHANGES_MAX`](super::CHANGES_MAX).
    #[error("an entry holds 1 to {max} changes, not {count}", max = super::CHANGES_MAX)]
    ChangeCount {
        /// The number of changes in the entry.
        count: usize,
    },
    /// The namespace is being deleted.
    #[error("{namespace} is being deleted")]
    NamespaceBeingDeleted {
        /// The namespace that is being deleted.
        namespace: Namespace,
    },
    /// The namespace cannot be created, because it already exists.
    #[error("{namespace} exists already")]
    NamespaceExists {
        /// The namespace that the entry tried to create.
        namespace: Namespace,
    },
    /// The namespace does not exist.
    #[error("there is no namespace {namespace}")]
    UnknownNamespace {
        /// The namespace that was not found.
        namespace: Namespace,
    },
    /// The namespace cannot be removed: it is not marked for deletion.
    #[error("{namespace} is not being deleted")]
    NamespaceNotMarked {
        /// The namespace that the entry tried to remove.
        namespace: Namespace,
    },
    /// The namespace cannot be removed: some of its bundles are still in use.
    #[error("{namespace} cannot be removed while {bundle} is {state}")]
    NamespaceInUse {
        /// The namespace that the entry tried to remove.
        namespace: Namespace,
        /// The first bundle that is neither free nor deleted.
        bundle: BundleId,
        /// The state of the bundle that is still in use.
        state: State,
    },
    /// The entry creates or deletes a namespace, but its author had not read the last entry that
    /// removed a row. The author may therefore have missed the removal of that namespace.
    #[error("the author had read up to {applied}; the last removal is at {floor}")]
    StaleView {
        /// The position up to which the author had read the log.
        applied: Position,
        /// The position of the last accepted entry that removed a row.
        floor: Position,
    },
    /// The entry tried to raise the protocol version, but the log already has that version or a
    /// newer one.
    #[doc(alias = "ProtocolVersionNotNewer")]
    #[error("cannot raise the protocol version to {version}: it is already {current}")]
    RulesNotNewer {
        /// The requested protocol version.
        version: u32,
        /// The log's current protocol version.
        current: u32,
    },
}

impl Rejection {
    /// Returns a short, stable name for the reason, such as `stale_version`, for metrics and
    /// reports.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::StaleVersion { .. } => "stale_version",
            Self::InvalidTransition { .. } => "invalid_transition",
            Self::WrongAuthor { .. } => "wrong_author",
            Self::TermBroken { .. } => "term_broken",
            Self::NotAPartition { .. } => "not_a_partition",
            Self::StaleSession { .. } => "stale_session",
            Self::StaleEpoch { .. } => "stale_epoch",
            Self::NoEpoch => "no_epoch",
            Self::Overlaps { .. } => "overlaps",
            Self::DuplicateBundle { .. } => "duplicate_bundle",
            Self::ChangeCount { .. } => "change_count",
            Self::NamespaceBeingDeleted { .. } => "namespace_being_deleted",
            Self::NamespaceExists { .. } => "namespace_exists",
            Self::UnknownNamespace { .. } => "unknown_namespace",
            Self::NamespaceNotMarked { .. } => "namespace_not_marked",
            Self::NamespaceInUse { .. } => "namespace_in_use",
            Self::StaleView { .. } => "stale_view",
            Self::RulesNotNewer { .. } => "rules_not_newer",
        }
    }
}

const fn expected_author(needed: By) -> &'static str {
    match needed {
        By::Anyone => "a broker",
        By::Destination => "the broker that it is assigned to",
        By::Source => "its current owner",
        By::Successor => "its owner, after a restart",
        By::Leader => "the leader",
    }
}

/// What a violated condition means, as a sentence whose subject is the bundle.
const fn violation(term: Term) -> &'static str {
    match term {
        Term::HolderIsAuthor => "cannot be taken on behalf of another broker or session",
        Term::HolderStays => "must keep its current owner in this step",
        Term::HolderChanges => "must get another owner in this step",
        Term::DestinationChanges => "is already assigned to that broker",
        Term::DestinationStays => "is not being transferred to that broker",
        Term::DestinationIsNotHolder => "cannot be transferred to its current owner",
        Term::NobodyWaits => "must go to the destination of its transfer, and cannot become Free",
        Term::CutsStay => "is already being split at other keys",
        Term::CutsDivide => "cannot be split at keys outside its range",
        Term::NamespaceStays | Term::NamespaceStaysIfDestination => {
            "is in a namespace that is being deleted"
        }
        Term::ChildrenAreBorn => "cannot be deleted without creating its children",
    }
}

/// Joins the names of `bundles` with commas, for a rejection's message.
fn list(bundles: &[BundleId]) -> String {
    let names: Vec<String> = bundles.iter().map(ToString::to_string).collect();
    names.join(", ")
}
