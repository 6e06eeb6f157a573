//! The ownership record that a broker of Apache Pulsar writes for a bundle.

use crate::state::State;
use std::fmt;

/// An ownership record of Apache Pulsar: the fields that the rules read.
///
/// Any state may come with any brokers; the [rules](super::Rules) say which belong together. A
/// missing broker and one with an empty name are different values, and neither names a broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PulsarRecord {
    /// The bundle's state. Names from older drafts are mapped to the current ones.
    pub state: State,
    /// The broker that owns the bundle or is to own it.
    pub destination: Option<Box<str>>,
    /// The broker that owned the bundle before, or is releasing it.
    pub source: Option<Box<str>>,
    /// The record's sequence number within its bundle. It wraps around after `i64::MAX`.
    pub version: i64,
    /// Whether the record is forced, so that only its version is checked and not its transition.
    pub forced: bool,
}

impl PulsarRecord {
    /// Whether a broker can write and read this record: only a free bundle may name no broker.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        let named = [&self.destination, &self.source];
        self.state == State::Free || named.into_iter().any(|name| !is_blank(name.as_deref()))
    }

    /// Returns the broker that serves the bundle, or still holds it.
    #[must_use]
    pub fn holder(&self) -> Option<&str> {
        let holder = match self.state {
            State::Owned => &self.destination,
            State::Releasing | State::Splitting => &self.source,
            State::Init | State::Free | State::Assigning | State::Deleted => &None,
        };
        holder.as_deref().filter(|name| !is_blank(Some(name)))
    }

    /// Returns the broker that is to own the bundle next.
    #[must_use]
    pub fn successor(&self) -> Option<&str> {
        let next = match self.state {
            State::Assigning | State::Releasing => &self.destination,
            State::Init | State::Free | State::Owned | State::Splitting | State::Deleted => &None,
        };
        next.as_deref().filter(|name| !is_blank(Some(name)))
    }
}

/// Formats the state and its brokers, such as `Releasing by broker-1:8080 -> broker-2:8080`.
impl fmt::Display for PulsarRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.state)?;
        if let Some(holder) = self.holder() {
            write!(f, " by {holder}")?;
        }
        match self.successor() {
            Some(successor) => write!(f, " -> {successor}"),
            None => Ok(()),
        }
    }
}

/// Whether a broker's name is missing, empty or white space.
pub(super) fn is_blank(name: Option<&str>) -> bool {
    name.is_none_or(|name| name.trim().is_empty())
}

/// Returns the state with this name, in any spelling of any draft or release.
///
/// `Assigned` and `Transfer_Assigned` became `Assigning`, `Released` became `Releasing`.
#[must_use]
pub fn state_named(name: &str) -> Option<State> {
    Some(match name {
        "Init" => State::Init,
        "Free" => State::Free,
        "Owned" => State::Owned,
        "Assigning" | "Assigned" | "Transfer_Assigned" => State::Assigning,
        "Releasing" | "Released" => State::Releasing,
        "Splitting" => State::Splitting,
        "Deleted" => State::Deleted,
        _ => return None,
    })
}
