//! Checks that the entries of an older leader are rejected once a newer leader has written.

use super::Violation;
use crate::ids::Epoch;
use crate::log::Payload;
use crate::table::Applied;

/// Tracks the newest epoch of any accepted entry, to detect accepted entries of former leaders.
#[derive(Debug, Default)]
pub(in crate::sim) struct Leaders {
    newest: Epoch,
}

impl Leaders {
    /// Checks that an accepted entry's epoch is not older than that of an earlier accepted entry.
    pub(in crate::sim) fn check_entry(
        &mut self,
        payload: &Payload,
        applied: &Applied,
    ) -> Result<(), Violation> {
        let Payload::Entry(entry) = payload else {
            return Ok(());
        };
        let Some(epoch) = entry.epoch.filter(|_| applied.outcome.is_ok()) else {
            return Ok(());
        };
        if epoch < self.newest {
            return Err(Violation::FormerLeader {
                position: applied.position,
                epoch,
                newest: self.newest,
            });
        }
        self.newest = epoch;
        Ok(())
    }
}
