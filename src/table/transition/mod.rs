//! What a change of a row means. The log uses the same records for several purposes: `Assigning`,
//! for example, is an assignment, an offer, a merge or a probe. This is the one place that tells
//! them apart.

use super::destination::Destination;
use super::fold::{RowChange, Table};
use crate::ids::{BrokerId, BundleId};
use crate::state::{Offer, Record, Row};

/// The meaning of a change of one bundle. A destination of `None` means that it becomes free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Transition<'a> {
    /// The bundle was created with its namespace.
    Created,
    /// A bundle that was free, unassigned or suspended got a destination.
    Assigned { to: Option<Destination<'a>> },
    /// The assigned broker passed the bundle on instead of confirming the assignment.
    PassedOn {
        from: &'a BrokerId,
        to: Option<Destination<'a>>,
    },
    /// The leader took the assignment away from a broker.
    Reassigned {
        from: &'a BrokerId,
        to: Option<Destination<'a>>,
    },
    /// The assigned broker confirmed the assignment, and became the bundle's owner.
    Confirmed { owner: &'a BrokerId },
    /// A transfer was offered. The owner still serves the bundle.
    Offered {
        from: &'a BrokerId,
        to: &'a BrokerId,
    },
    /// A merge with a neighbour was offered.
    MergeOffered { with: &'a BundleId },
    /// An offer was withdrawn.
    Withdrawn,
    /// The owner was asked to confirm that it serves the bundle.
    ProbeSent,
    /// The owner answered a probe, confirming that it serves the bundle.
    ProbeAnswered,
    /// The owner was asked to release the bundle.
    Releasing {
        from: &'a BrokerId,
        to: Option<Destination<'a>>,
    },
    /// The owner finished releasing the bundle.
    Released {
        from: &'a BrokerId,
        to: Option<Destination<'a>>,
    },
    /// The leader took the bundle from a dead session.
    TakenOver {
        from: &'a BrokerId,
        to: Option<Destination<'a>>,
    },
    /// A newer session of the same broker took over the bundle.
    Reclaimed { owner: &'a BrokerId },
    /// The owner was asked to split the bundle.
    SplitStarted,
    /// The bundle's unfinished split passed to another session, or was left without an owner.
    SplitTakenOver,
    /// The bundle's split was cancelled.
    SplitCancelled,
    /// The split has completed, and the children have replaced the bundle.
    Split,
    /// The bundle and its neighbour were replaced by the merged bundle `into`.
    Merged { into: &'a BundleId },
    /// A split or a merge created the bundle.
    Derived { owner: &'a BrokerId },
    /// The bundle's row was removed from the table.
    Removed,
    /// Several changes that a snapshot has combined into one.
    Skipped,
}

impl<'a> Transition<'a> {
    /// Classifies `change`. `table` must be the table right after the entry that made the change.
    /// `previous` is the offer that the bundle had before; without it, the answer to a probe reads
    /// as [`Withdrawn`](Self::Withdrawn). The author is unknown after a jump to a snapshot.
    #[must_use]
    pub fn decode(
        change: &'a RowChange,
        previous: Option<&Offer>,
        author: Option<&BrokerId>,
        table: &'a Table,
    ) -> Self {
        use Record::{Assigning, Deleted, Free, Owned, Releasing, Splitting};
        let Some(after) = change.after.as_ref().map(|row| &row.record) else {
            return Self::Removed;
        };
        // A split or a merge can recreate a bundle whose deleted row has not been removed yet, so
        // absent and deleted rows are treated alike.
        let before = change.before.as_ref().map_or(&Deleted, |row| &row.record);
        let bundle = &change.bundle;
        let to = after.destination().map(Destination::from_name);
        match (before, after) {
            (Deleted, Free) => Self::Created,
            (Deleted, Owned { owner }) => Self::Derived {
                owner: &owner.broker,
            },
            (Free, Assigning { .. }) => Self::Assigned { to },
            (Assigning { destination }, Assigning { .. } | Free) => {
                match Destination::from_name(destination).broker() {
                    None => Self::Assigned { to },
                    Some(from) if author == Some(from) => Self::PassedOn { from, to },
                    Some(from) => Self::Reassigned { from, to },
                }
            }
            (Assigning { destination }, Owned { owner }) if *destination == owner.broker => {
                Self::Confirmed { owner: destination }
            }
            (Owned { owner }, Owned { owner: next }) if owner == next => {
                Self::decode_offer(bundle, &owner.broker, previous, table)
            }
            (Owned { owner: old }, Owned { owner })
            | (Releasing { source: old, .. }, Releasing { source: owner, .. })
                if old.broker == owner.broker =>
            {
                Self::Reclaimed {
                    owner: &owner.broker,
                }
            }
            (Owned { owner }, Releasing { source, .. }) if owner == source => Self::Releasing {
                from: &owner.broker,
                to,
            },
            (Releasing { source, .. }, Assigning { .. } | Free)
                if author == Some(&source.broker) =>
            {
                Self::Released {
                    from: &source.broker,
                    to,
                }
            }
            (Owned { owner } | Releasing { source: owner, .. }, Assigning { .. } | Free) => {
                Self::TakenOver {
                    from: &owner.broker,
                    to,
                }
            }
            (Owned { .. }, Splitting { .. }) => Self::SplitStarted,
            (Splitting { .. }, Splitting { .. }) => Self::SplitTakenOver,
            (Splitting { .. }, Owned { .. }) => Self::SplitCancelled,
            (Splitting { .. }, Deleted) => Self::Split,
            (Owned { .. }, Deleted) => table
                .at_key(bundle.namespace(), bundle.range().lower())
                .map_or(Self::Skipped, |(into, _)| Self::Merged { into }),
            _ => Self::Skipped,
        }
    }

    /// Classifies a change that keeps the bundle's owner, `from`, as the start or the end of an
    /// offer, a merge offer or a probe.
    fn decode_offer(
        bundle: &BundleId,
        from: &'a BrokerId,
        previous: Option<&Offer>,
        table: &'a Table,
    ) -> Self {
        let previous = previous
            .and_then(Offer::destination)
            .map(Destination::from_name);
        let offered = table.offer(bundle).and_then(Offer::destination);
        match offered.map(Destination::from_name) {
            Some(Destination::Broker(to)) => Self::Offered { from, to },
            Some(_) => Self::ProbeSent,
            None => match table.merge_partner(bundle) {
                Some(with) => Self::MergeOffered { with },
                None if previous.is_some_and(Destination::is_probe) => Self::ProbeAnswered,
                None => Self::Withdrawn,
            },
        }
    }
}

impl<'a> Destination<'a> {
    /// Returns where `bundle` is going, according to `row` or else its offer. Unlike
    /// [`Table::destination`], this does not look the row up.
    #[inline]
    pub(crate) fn from_row(table: &'a Table, bundle: &BundleId, row: &'a Row) -> Option<Self> {
        let offered = || table.offer(bundle)?.destination();
        row.record
            .destination()
            .or_else(offered)
            .map(Self::from_name)
    }
}

impl Table {
    /// Returns whether an operator has suspended `bundle`, even if its owner is still releasing it.
    /// It counts as [in flight](Self::in_flight) until it is resumed.
    #[must_use]
    pub fn is_suspended(&self, bundle: &BundleId) -> bool {
        self.destination(bundle) == Some(Destination::Suspended)
    }

    /// Where a bundle is going, according to its offer or its record.
    #[doc(hidden)]
    #[must_use]
    pub fn destination(&self, bundle: &BundleId) -> Option<Destination<'_>> {
        Destination::from_row(self, bundle, self.get(bundle)?)
    }

    /// The other part of the merge that is offered for a bundle. The table keeps that offer with
    /// the left part.
    #[doc(hidden)]
    #[must_use]
    pub fn merge_partner(&self, bundle: &BundleId) -> Option<&BundleId> {
        match self.offer(bundle) {
            Some(Offer::Merge { right }) => return Some(right),
            None if self.offer_count() > 0 => {}
            _ => return None,
        }
        // The bundle may be the right part, so look at its left neighbour.
        let key = bundle.range().lower().checked_sub(1)?;
        let (left, row) = self.at_key(bundle.namespace(), key)?;
        let is_part = matches!(self.offer(left)?, Offer::Merge { right } if right == bundle);
        // One entry offered both parts. If their versions differ, this one has changed since.
        (is_part && self.get(bundle)?.version == row.version).then_some(left)
    }
}

#[cfg(test)]
mod tests;
