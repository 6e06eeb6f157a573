//! Whether an entry is accepted, rejected, or a notice.

use super::fold::Applied;
use super::notice::is_notice;
use crate::ids::BrokerId;
use crate::state::{Change, Entry, Rejection};
use std::borrow::Borrow;

/// The outcome of an entry as statistics and listings report it: accepted, rejected, or a notice.
///
/// Notices are stored as entries that the rules reject, so that every release keeps the same rows.
/// An error in [`Applied::outcome`] therefore does not always mean a conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryClass<'a> {
    /// The entry changed the table.
    Accepted,
    /// The entry asked for something that the rules do not allow.
    Rejected(&'a Rejection),
    /// The entry was not meant to change a row. It holds only [notices](super::Notice), or it is
    /// empty: a heartbeat, which shows that its author can write to the log.
    Notice,
}

impl<'a> EntryClass<'a> {
    /// Classifies an entry that a table has applied.
    #[must_use]
    pub fn of(entry: &Entry, applied: &'a Applied) -> Self {
        Self::of_changes(entry.changes(), applied.outcome.as_ref().err())
    }

    pub(super) fn of_changes<Bundle>(
        changes: &[Change<Bundle, impl Borrow<BrokerId>>],
        rejection: Option<&'a Rejection>,
    ) -> Self {
        let Some(rejection) = rejection else {
            return Self::Accepted;
        };
        match rejection {
            // Readers ignore a superseded session, including its notices.
            Rejection::StaleSession { .. } => Self::Rejected(rejection),
            Rejection::ChangeCount { count: 0 } => Self::Notice,
            _ if !changes.is_empty() && changes.iter().all(is_notice) => Self::Notice,
            _ => Self::Rejected(rejection),
        }
    }

    /// Why the entry was rejected, if it was.
    #[must_use]
    pub const fn rejection(self) -> Option<&'a Rejection> {
        match self {
            Self::Rejected(rejection) => Some(rejection),
            Self::Accepted | Self::Notice => None,
        }
    }
}
