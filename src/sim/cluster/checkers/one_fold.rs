//! Checks invariant I1: all readers have the same table at the same position, whichever snapshot
//! they started from.

use super::Violation;
use crate::ids::{BrokerId, Position};
use crate::table::{Digest, Table};
use std::collections::BTreeMap;

/// The maximum number of table digests that the checker remembers.
const KEPT: usize = 1 << 16;

/// Digests of the reference table at recent log positions, with which the tables of brokers and
/// snapshots are compared.
#[derive(Debug, Default)]
pub(in crate::sim) struct OneFold {
    digests: BTreeMap<Position, Digest>,
}

impl OneFold {
    /// Records the digest of the reference table `whole` at its current position. Skips some
    /// positions for a large table, whose digest is expensive.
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

    /// Checks that a table loaded from a snapshot equals the reference table at the same position,
    /// if the digest at that position was recorded.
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

    /// Checks that a broker's table equals the reference table at the same position, if the digest
    /// at that position was recorded.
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
