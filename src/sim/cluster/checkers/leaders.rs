//! Once a newer leader has written, entries of an older one are rejected.

use super::Violation;
use crate::ids::Epoch;
use crate::log::Payload;
use crate::table::Applied;

/// The newest epoch of an accepted entry.
#[derive(Debug, Default)]
pub(in crate::sim) struct Leaders {
    newest: Epoch,
}

impl Leaders {
    /// Checks an entry of the history.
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
