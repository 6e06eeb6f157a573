//! Checks invariant I10: the snapshot's horizon (the first position that it does not cover) never
//! moves back, and no entry at or above it is trimmed.

use super::Violation;
use crate::ids::Position;

/// Tracks the highest log position that snapshots have reached, to check that it never moves back.
#[derive(Debug, Default)]
pub(in crate::sim) struct Horizon {
    highest: Position,
    /// The horizon (the first log position not covered) of the last snapshot that was checked.
    checked: Position,
}

impl Horizon {
    /// Checks that the committed snapshot's `horizon` has not moved back, and that `first`, the
    /// oldest readable log position, is not above it.
    pub(in crate::sim) fn check(
        &mut self,
        horizon: Position,
        first: Position,
    ) -> Result<(), Violation> {
        let before = self.highest;
        self.highest = before.max(horizon);
        if horizon < before || first > horizon {
            return Err(Violation::Horizon {
                before,
                found: horizon,
                first,
            });
        }
        Ok(())
    }

    /// Marks the snapshot at `horizon` as checked, and returns whether it differs from the last one
    /// checked.
    pub(in crate::sim) fn is_new(&mut self, horizon: Position) -> bool {
        std::mem::replace(&mut self.checked, horizon) != horizon
    }
}
