//! I1: all readers have the same table at the same position, whichever snapshot they started from.

use super::Violation;
use crate::ids::{BrokerId, Position};
use crate::table::{Digest, Table};
use std::collections::BTreeMap;

/// The number of positions whose digest is kept.
const KEPT: usize = 1 << 16;

/// The digest of the whole log's table at each position.
#[derive(Debug, Default)]
pub(in crate::sim) struct OneFold {
    digests: BTreeMap<Position, Digest>,
}

impl OneFold {
    /// Records the digest of the whole log's table. Its cost grows with the table, so large tables
    /// are compared less often.
    pub(in crate::sim) fn record(&mut self, whole: &Table) {
        let stride = 1 + u64::try_from(whole.row_count() / 64).unwrap_or(0);
        if !whole.next().get().is_multiple_of(stride) {
            return;
        }
        if self.digests.len() >= KEPT {
            self.digests.pop_first();
        }
        self.digests.insert(whole.next(), whole.stored_digest());
    }

    /// Compares the table of a snapshot.
    pub(in crate::sim) fn check_snapshot(&self, table: &Table) -> Result<(), Violation> {
        let found = table.stored_digest();
        match self.digests.get(&table.next()) {
            Some(&expected) if expected != found => Err(Violation::WrongSnapshot {
                horizon: table.next(),
                found,
                expected,
            }),
            _ => Ok(()),
        }
    }

    /// Compares a reader's table, if the digest at its position is known.
    pub(in crate::sim) fn check(&self, broker: &BrokerId, table: &Table) -> Result<(), Violation> {
        let Some(&expected) = self.digests.get(&table.next()) else {
            return Ok(());
        };
        let found = table.stored_digest();
        if found == expected {
            return Ok(());
        }
        Err(Violation::TwoFolds {
            broker: broker.clone(),
            next: table.next(),
            found,
            expected,
        })
    }
}
