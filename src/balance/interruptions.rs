//! Follows the bundles that balancing has moved, split or merged, until their keys are served again.
//!
//! Such a change counts against its limit for as long as it leaves keys unserved, even if its command
//! has long ended. If storage refuses to open bundles, balancing therefore stops after the changes in
//! flight, instead of closing one served bundle after another. Bundles that fail for other reasons
//! are not tracked, so a broken namespace does not stop the balancing of the others.

use crate::ids::{BundleId, Position};
use crate::state::{AttemptState, Row, State};
use crate::table::{Destination, Table};
use std::collections::BTreeMap;

/// The moves, splits or merges whose keys have not been seen served again. The caller can attach a
/// value to each.
#[derive(Debug)]
pub(super) struct Interruptions<T = ()> {
    changes: BTreeMap<BundleId, Change<T>>,
}

#[derive(Debug)]
struct Change<T> {
    /// The version of the bundle's row before the change.
    before: Position,
    stage: Stage,
    value: T,
}

/// Whether a move, split or merge still interrupts service, ordered from best to worst. A split has
/// the worst stage of any of its children.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// The keys are served again, or an operator has suspended or deleted them.
    Ended,
    /// The old owner still serves the keys, or they were unloaded and no client has asked for them.
    Pending,
    Unserved,
}

impl<T> Default for Interruptions<T> {
    fn default() -> Self {
        let changes = BTreeMap::new();
        Self { changes }
    }
}

impl<T> Interruptions<T> {
    /// Returns the bundle and the attached value of each move, split or merge whose keys were
    /// unserved when the table was last read.
    pub(super) fn unserved(&self) -> impl Iterator<Item = (&BundleId, &T)> {
        self.changes
            .iter()
            .filter(|(_, change)| change.stage == Stage::Unserved)
            .map(|(bundle, change)| (bundle, &change.value))
    }

    /// Records a change that is requested for this version of a bundle's row.
    pub(super) fn begin(&mut self, bundle: &BundleId, before: Position, value: T) {
        let stage = Stage::Pending;
        self.changes.insert(
            bundle.clone(),
            Change {
                before,
                stage,
                value,
            },
        );
    }

    pub(super) fn forget(&mut self, bundle: &BundleId) {
        self.changes.remove(bundle);
    }

    pub(super) fn read_table(&mut self, table: &Table) {
        self.changes.retain(|bundle, change| {
            if table
                .get(bundle)
                .is_none_or(|row| row.version != change.before)
            {
                change.stage = Stage::of_keys(table, bundle);
            }
            change.stage != Stage::Ended
        });
    }
}

impl Stage {
    /// Returns the worst stage among the bundles that now cover the keys of `bundle`.
    fn of_keys(table: &Table, bundle: &BundleId) -> Self {
        let range = bundle.range();
        let at_key = |key| table.at_key(bundle.namespace(), key);
        let parts = std::iter::successors(at_key(range.lower()), |(part, _)| {
            let next = Some(part.range().upper()).filter(|next| *next < range.upper());
            at_key(next?)
        });
        let stages = parts.map(|(part, row)| Self::of_row(table, part, row));
        stages.max().unwrap_or(Self::Ended)
    }

    fn of_row(table: &Table, bundle: &BundleId, row: &Row) -> Self {
        let is_failing_or_opening = table.attempts().of(bundle).is_some_and(|attempts| {
            // The partition of a job stays unproven for minutes while its task runs.
            let is_running = bundle.namespace().job().is_some()
                && attempts.current == Some(AttemptState::Unproven);
            attempts.is_unserved(Some(row)) || attempts.is_pending() && !is_running
        });
        match (row.record.state(), table.destination(bundle)) {
            (_, Some(Destination::Suspended)) => Self::Ended,
            (State::Free, _) => Self::Pending,
            (State::Releasing | State::Assigning, _) | (_, Some(Destination::Opening)) => {
                Self::Unserved
            }
            _ if is_failing_or_opening => Self::Unserved,
            (State::Owned, _) if table.offer(bundle).is_none() => Self::Ended,
            _ => Self::Pending,
        }
    }
}
