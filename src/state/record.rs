//! The state of one bundle.

use crate::ids::{BrokerId, Cuts, Fence, Holder, Position};
use std::fmt;

/// The states of a bundle. The names are those that Apache Pulsar uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[doc(alias("ServiceUnitState"))]
pub enum State {
    /// Absent: not created yet, or removed.
    Init,
    /// No broker owns it.
    Free,
    /// A destination was chosen but has not accepted it yet. No broker holds it.
    Assigning,
    /// A broker serves it.
    Owned,
    /// Its owner is releasing it.
    Releasing,
    /// Its owner is splitting it.
    Splitting,
    /// Split or merged. Other bundles have its keys.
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

    /// Whether a change is in progress.
    #[must_use]
    pub const fn is_in_flight(self) -> bool {
        matches!(self, Self::Assigning | Self::Releasing | Self::Splitting)
    }

    /// Whether a broker serves it or is about to.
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

/// A state together with its data.
///
/// An absent bundle has no record. The *holder* is the session that may still use the resources of
/// the bundle: the owner in `Owned`, the source in `Releasing` and `Splitting`. `Assigning` has no
/// holder.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[doc(alias("ServiceUnitStateData"))]
pub enum Record<Broker = BrokerId> {
    /// No broker owns it.
    Free,
    /// Assigned to a broker, which owns it after confirming that in the log.
    Assigning {
        /// The broker that is going to own it.
        destination: Broker,
    },
    /// A broker serves it.
    Owned {
        /// The broker, with the session in which it took the bundle.
        owner: Holder<Broker>,
    },
    /// The source is releasing it. It then goes to the destination, or becomes free.
    Releasing {
        /// The session that served it.
        source: Holder<Broker>,
        /// The next owner; `None` if the bundle becomes free.
        destination: Option<Broker>,
    },
    /// The source splits it and will own its children.
    Splitting {
        /// The session that serves it during the split. `None` if that broker is gone and no live
        /// broker can replace it.
        source: Option<Holder<Broker>>,
        /// The boundaries between its children. They never change.
        cuts: Cuts,
    },
    /// Split or merged. Other bundles have its keys.
    Deleted,
}

impl<Broker> Record<Broker> {
    /// The state without its data.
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

    /// The next owner, if one was chosen.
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
    /// The same record, with each broker's name replaced by the result of `name`.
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
    /// Overwrites this record with `next`. Most transitions keep a name, which is moved instead of
    /// cloned.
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
    /// The state, with its data.
    pub record: Record,
    /// The position of the entry that wrote the record.
    pub version: Position,
    /// The fencing token of the chosen owner: the position of the entry that chose it. Zero if the
    /// record names no owner: for `Free`, `Deleted`, and a `Splitting` without a source.
    pub fence: Fence,
}

impl Row {
    /// The state of a row that may be absent.
    #[must_use]
    pub fn state_of(row: Option<&Self>) -> State {
        row.map_or(State::Init, |row| row.record.state())
    }

    /// Whether this session serves the bundle: it owns the bundle, or it owns and splits it.
    #[must_use]
    pub fn is_served_by(&self, session: Option<&Holder>) -> bool {
        let holds = session.is_some() && self.record.holder() == session;
        holds && matches!(self.record.state(), State::Owned | State::Splitting)
    }

    /// Whether the entry that chose its holder is its last change, so that the log has no evidence
    /// that the holder has ever served it.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.fence == Fence::at(self.version)
    }

    /// The position of the entry that chose its owner.
    pub(crate) const fn chosen_at(&self) -> Position {
        Position::new(self.fence.get())
    }

    /// The version of a row; zero if the row is absent.
    #[must_use]
    pub fn version_of(row: Option<&Self>) -> Position {
        row.map_or(Position::ZERO, |row| row.version)
    }
}
