//! Moves of bundles, reconstructed from their steps.

use super::reason::Reason;
use deedbook::ids::{BrokerId, BundleId, Position};
use deedbook::state::State;
use deedbook::table::{Destination, RowChange, Transition};
use std::collections::{HashMap, VecDeque};

/// The maximum number of moves to keep.
const KEPT: usize = 1_000;

/// What happened to a bundle in the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Moved,
    Freed,
    Split,
    Merged,
}

/// A finished move, unload, split or merge of a bundle.
#[derive(Clone, Debug)]
pub(crate) struct Move {
    pub(crate) bundle: BundleId,
    pub(crate) outcome: Outcome,
    pub(crate) from: Option<BrokerId>,
    pub(crate) to: Option<BrokerId>,
    pub(crate) began: Position,
    pub(crate) ended: Position,
    pub(crate) why: Option<Reason>,
}

/// A move, unload, split or merge that has begun but not finished.
#[derive(Clone, Debug)]
pub(crate) struct StartedMove {
    pub(crate) from: Option<BrokerId>,
    pub(crate) at: Position,
    pub(crate) why: Option<Reason>,
}

/// The changes in flight, and the last ones that have ended.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    in_flight: HashMap<BundleId, StartedMove>,
    ended: VecDeque<Move>,
}

impl Moves {
    /// Clears all moves, because the reader has jumped to a snapshot.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns how the bundle's unfinished move, unload, split or merge began, or `None` if none of
    /// its steps was read. If the first step was not read, the earliest step that was read counts
    /// as the beginning.
    pub(crate) fn begun(&self, bundle: &BundleId) -> Option<&StartedMove> {
        self.in_flight.get(bundle)
    }

    /// The changes that have ended, the newest first.
    pub(crate) fn newest(&self) -> impl Iterator<Item = &Move> {
        self.ended.iter().rev()
    }

    /// Updates the moves in flight and the finished moves for a row that changed at `position`.
    pub(crate) fn read(
        &mut self,
        position: Position,
        change: &RowChange,
        transition: Transition<'_>,
        why: Option<Reason>,
    ) {
        let Some(before) = change.before.as_ref().map(|row| &row.record) else {
            return;
        };
        let begun = self.in_flight.remove(&change.bundle);
        let mut begun = begun.unwrap_or_else(|| StartedMove {
            from: before.holder().map(|holder| holder.broker.clone()),
            at: position,
            why: None,
        });
        // A later reason, such as the death of the owner, replaces that of the first step.
        begun.why = why.or(begun.why);
        if before.state() == State::Owned {
            // The duration of an offer does not count as time in flight.
            begun.at = position;
        }
        let (outcome, to) = match transition {
            Transition::Confirmed { owner } => (Outcome::Moved, Some(owner.clone())),
            Transition::Assigned { to }
            | Transition::PassedOn { to, .. }
            | Transition::Reassigned { to, .. }
            | Transition::Released { to, .. }
            | Transition::TakenOver { to, .. }
                if matches!(to, None | Some(Destination::Suspended)) =>
            {
                (Outcome::Freed, None)
            }
            Transition::Split => (Outcome::Split, None),
            Transition::Merged { .. } => (Outcome::Merged, None),
            // A broker that came back took over its own bundle.
            Transition::Reclaimed { .. } if before.state() == State::Owned => return,
            Transition::Created
            | Transition::Derived { .. }
            | Transition::Withdrawn
            | Transition::SplitCancelled
            | Transition::Removed
            | Transition::Skipped => return,
            _ => {
                self.in_flight.insert(change.bundle.clone(), begun);
                return;
            }
        };
        self.ended.push_back(Move {
            bundle: change.bundle.clone(),
            outcome,
            from: begun.from,
            to,
            began: begun.at,
            ended: position,
            why: begun.why,
        });
        if self.ended.len() > KEPT {
            self.ended.pop_front();
        }
    }
}
