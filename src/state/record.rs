//! The state of one bundle.

use crate::ids::{BrokerId, Cuts, Fence, Holder, Position};
use std::fmt;

/// The states of a bundle. The names are those that Apache Pulsar uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[doc(alias("ServiceUnitState"))]
pub enum State {
    /// The bundle has no row: it has not been created yet, or has been removed.
    Init,
    /// No broker owns the bundle.
    Free,
    /// The next owner has been chosen, but has not confirmed the assignment yet. No broker holds
    /// the bundle.
    Assigning,
    /// A broker owns and serves the bundle.
    Owned,
    /// The owner is releasing the bundle, for a transfer or an unload.
    Releasing,
    /// The owner is splitting the bundle into smaller ones.
    Splitting,
    /// The bundle was split or merged, so other bundles have its keys.
    Deleted,
}

impl State {
    /// All states, in lifecycle order.
    pub const ALL: [Self; 7] = [
        Self::Init,
        Self::Free,
        Self::Assigning,
        Self::Owned,
        Self::Releasing,
        Self::Splitting,
        Self::Deleted,
    ];

    /// Returns whether the state is transitional: `Assigning`, `Releasing` or `Splitting`.
    #[must_use]
    pub const fn is_in_flight(self) -> bool {
        matches!(self, Self::Assigning | Self::Releasing | Self::Splitting)
    }

    /// Returns whether the state is `Owned` or [in flight](Self::is_in_flight).
    #[must_use]
    pub const fn is_active(self) -> bool {
        self.is_in_flight() || matches!(self, Self::Owned)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The state of a bundle, together with the data of that state, such as its owner or destination.
///
/// An absent bundle has no record. The *holder* is the session that may still use the resources of
/// the bundle: the owner in `Owned`, the source in `Releasing` and `Splitting`. `Assigning` has no
/// holder.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[doc(alias("ServiceUnitStateData"))]
pub enum Record<Broker = BrokerId> {
    /// No broker owns the bundle.
    Free,
    /// The bundle is assigned to a broker, which becomes its owner by confirming that in the log.
    Assigning {
        /// The broker that is going to own the bundle.
        destination: Broker,
    },
    /// A broker owns and serves the bundle.
    Owned {
        /// The broker, with the session in which it took the bundle.
        owner: Holder<Broker>,
    },
    /// The owner, `source`, is releasing the bundle, which then goes to `destination` or becomes
    /// free.
    Releasing {
        /// The broker session that has served the bundle and is releasing it.
        source: Holder<Broker>,
        /// The next owner; `None` if the bundle becomes free.
        destination: Option<Broker>,
    },
    /// The owner, `source`, is splitting the bundle, and will own its children.
    Splitting {
        /// The session that serves the bundle during the split. `None` if that broker is gone and
        /// no live broker can replace it.
        source: Option<Holder<Broker>>,
        /// The boundaries between the bundle's children. They cannot change once the split has
        /// begun.
        cuts: Cuts,
    },
    /// The bundle was split or merged, so other bundles have its keys.
    Deleted,
}

impl<Broker> Record<Broker> {
    /// Returns the bundle's state, without data such as its owner.
    #[must_use]
    pub const fn state(&self) -> State {
        match self {
            Self::Free => State::Free,
            Self::Assigning { .. } => State::Assigning,
            Self::Owned { .. } => State::Owned,
            Self::Releasing { .. } => State::Releasing,
            Self::Splitting { .. } => State::Splitting,
            Self::Deleted => State::Deleted,
        }
    }

    /// The session that may still use the resources of the bundle.
    #[must_use]
    pub const fn holder(&self) -> Option<&Holder<Broker>> {
        match self {
            Self::Owned { owner } => Some(owner),
            Self::Releasing { source, .. } => Some(source),
            Self::Splitting { source, .. } => source.as_ref(),
            Self::Free | Self::Assigning { .. } | Self::Deleted => None,
        }
    }

    /// Returns the broker that is to own the bundle next, or `None` if the record names no
    /// destination.
    #[must_use]
    pub const fn destination(&self) -> Option<&Broker> {
        match self {
            Self::Assigning { destination } => Some(destination),
            Self::Releasing { destination, .. } => destination.as_ref(),
            Self::Free | Self::Owned { .. } | Self::Splitting { .. } | Self::Deleted => None,
        }
    }
}

impl<Broker> Record<Broker> {
    /// Returns a copy of the record, with each broker's name replaced by the result of `name`.
    #[inline(always)]
    pub(crate) fn map<'a, Other>(
        &'a self,
        mut name: impl FnMut(&'a Broker) -> Other,
    ) -> Record<Other> {
        match self {
            Self::Free => Record::Free,
            Self::Assigning { destination } => Record::Assigning {
                destination: name(destination),
            },
            Self::Owned { owner } => Record::Owned {
                owner: owner.map(name),
            },
            Self::Releasing {
                source,
                destination,
            } => Record::Releasing {
                source: source.map(&mut name),
                destination: destination.as_ref().map(name),
            },
            Self::Splitting { source, cuts } => Record::Splitting {
                source: source.as_ref().map(|source| source.map(name)),
                cuts: cuts.clone(),
            },
            Self::Deleted => Record::Deleted,
        }
    }
}

impl Record {
    /// Overwrites this record with `next`. Most transitions keep a broker's name, which is moved
    /// instead of cloned.
    #[inline(always)]
    pub(super) fn assign(&mut self, next: &Record<&BrokerId>) {
        let (mut first, mut second) = match std::mem::replace(self, Self::Free) {
            Self::Assigning { destination } => (Some(destination), None),
            Self::Owned { owner } => (Some(owner.broker), None),
            Self::Releasing {
                source,
                destination,
            } => (destination, Some(source.broker)),
            Self::Free | Self::Splitting { .. } | Self::Deleted => (None, None),
        };
        *self = next.map(
            #[inline(always)]
            |&name| {
                let is_reusable = |old_name: &mut BrokerId| old_name.is_clone_of(name);
                first
                    .take_if(is_reusable)
                    .or_else(|| second.take_if(is_reusable))
                    .unwrap_or_else(|| name.clone())
            },
        );
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Free | Self::Deleted => write!(f, "{}", self.state()),
            Self::Assigning { destination } => write!(f, "Assigning -> {destination}"),
            Self::Owned { owner } => write!(f, "Owned by {owner}"),
            Self::Releasing {
                source,
                destination: None,
            } => write!(f, "Releasing from {source}"),
            Self::Releasing {
                source,
                destination: Some(destination),
            } => {
                write!(f, "Releasing from {source} -> {destination}")
            }
            Self::Splitting { source, cuts } => {
                match source {
                    Some(source) => write!(f, "Splitting by {source} at")?,
                    None => write!(f, "Splitting without an owner at")?,
                }
                cuts.as_slice()
                    .iter()
                    .try_for_each(|cut| write!(f, " {cut:#010x}"))
            }
        }
    }
}

/// A record in the table, with its version and the owner's fencing token.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Row {
    /// The bundle's state, with its owner or destination.
    pub record: Record,
    /// The position of the entry that wrote the record.
    pub version: Position,
    /// The fencing token of the chosen owner: the position of the entry that chose it. Zero if the
    /// record names no owner: for `Free`, `Deleted`, and a `Splitting` without a source.
    pub fence: Fence,
}

impl Row {
    /// Returns the state of `row`, or [`State::Init`] if there is no row.
    #[must_use]
    pub fn state_of(row: Option<&Self>) -> State {
        row.map_or(State::Init, |row| row.record.state())
    }

    /// Returns whether `session` serves the bundle: the row is `Owned` or `Splitting`, and names
    /// that session. Returns `false` for `None`.
    #[must_use]
    pub fn is_served_by(&self, session: Option<&Holder>) -> bool {
        let holds = session.is_some() && self.record.holder() == session;
        holds && matches!(self.record.state(), State::Owned | State::Splitting)
    }

    /// Returns whether the row has not changed since its holder was chosen. The log then has no
    /// evidence that the holder has ever served the bundle.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.fence == Fence::at(self.version)
    }

    /// Returns the position of the entry that chose the bundle's owner.
    pub(crate) const fn chosen_at(&self) -> Position {
        Position::new(self.fence.get())
    }

    /// The version of a row; zero if the row is absent.
    #[must_use]
    pub fn version_of(row: Option<&Self>) -> Position {
        row.map_or(Position::ZERO, |row| row.version)
    }
}
