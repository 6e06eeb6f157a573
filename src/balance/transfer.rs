//! One planned move, and how it ended.

use super::owned;
use crate::ids::{BrokerId, BundleId, Position};
use crate::protocol::{Action, Answer, Request};
use crate::table::Table;

/// A planned move, ready to be requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The bundle to move.
    pub bundle: BundleId,
    /// The version of the bundle's row when the move was planned.
    pub expected: Position,
    /// The bundle's owner when the move was planned.
    pub from: BrokerId,
    /// The destination. `None`: the bundle only leaves its owner, and is placed when a client looks
    /// it up.
    pub to: Option<BrokerId>,
}

/// How a planned move ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveReport {
    /// The move that was requested.
    pub transfer: Transfer,
    /// The answer: [`Answer::Done`] if the bundle moved.
    pub answer: Answer,
}

impl Transfer {
    /// Returns the request for the protocol.
    #[must_use]
    pub fn request(&self) -> Request {
        Request::Bundle {
            bundle: self.bundle.clone(),
            expected: Some(self.expected),
            action: match self.to.clone() {
                Some(destination) => Action::Transfer { destination },
                None => Action::Unload,
            },
        }
    }

    /// Whether the bundle's row is still the one that the plan saw.
    pub(super) fn is_current(&self, table: &Table) -> bool {
        owned(table, &self.from, &self.bundle).is_some_and(|row| row.version == self.expected)
    }

    /// Returns the source and, if there is one, the destination.
    pub(super) fn ends(&self) -> impl Iterator<Item = &BrokerId> {
        self.to.iter().chain([&self.from])
    }
}
