//! Payloads by reference, for readers that read much of a log and keep none of it.

use super::Payload;
use super::codec::{Dictionary, EntryHeader, InternedChange, Names};
use crate::ids::{BrokerId, BundleId, Position};
use crate::state::{Change, Signature};
use std::ops::Range;

/// What [`Tail::replay`](super::Tail::replay) yields at a position.
#[derive(Clone, Copy, Debug)]
pub enum Replayed<'a> {
    /// Consecutive entries, starting at the position.
    Entries(Entries<'a>),
    /// A single payload of any kind.
    Payload(&'a Payload),
}

/// Consecutive entries that consist of changes.
#[derive(Clone, Copy, Debug)]
pub struct Entries<'a> {
    /// The first position of the segment whose dictionary resolves the names in these entries.
    pub(super) segment: Position,
    pub(super) names: Names<'a>,
    heads: &'a [(EntryHeader, Range<usize>)],
    changes: &'a [InternedChange],
}

/// One entry of [`Entries`].
#[derive(Clone, Copy, Debug)]
pub struct ReplayedEntry<'a> {
    names: Names<'a>,
    head: &'a EntryHeader,
    changes: &'a [InternedChange],
}

/// A reusable buffer of consecutive decoded entries, from which [`Entries`] borrows. It holds
/// dictionary numbers in place of names.
#[derive(Debug)]
pub(super) struct Run {
    segment: Position,
    heads: Vec<(EntryHeader, Range<usize>)>,
    changes: Vec<InternedChange>,
}

impl Run {
    /// An empty run of the segment that begins at this position.
    pub(super) const fn new(segment: Position) -> Self {
        Self {
            segment,
            heads: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Returns the number of buffered entries.
    pub(super) fn len(&self) -> usize {
        self.heads.len()
    }

    /// Returns whether the buffered entries should be delivered now. The limit keeps them within
    /// the CPU cache.
    pub(super) fn is_full(&self) -> bool {
        self.heads.len().max(self.changes.len()) >= 512
    }

    pub(super) fn clear(&mut self) {
        self.heads.clear();
        self.changes.clear();
    }

    /// Returns a view of the run's entries. `names` are the broker and bundle names of the run's
    /// segment.
    pub(super) fn entries<'a>(&'a self, names: Names<'a>) -> Entries<'a> {
        Entries {
            segment: self.segment,
            names,
            heads: &self.heads,
            changes: &self.changes,
        }
    }

    /// Adds a record if it is an entry of changes without splits. Returns whether the record was
    /// added.
    pub(super) fn push(&mut self, names: &mut Dictionary, record: &[u8]) -> bool {
        let start = self.changes.len();
        let Some(head) = names.decode_into(record, &mut self.changes) else {
            return false;
        };
        self.heads.push((head, start..self.changes.len()));
        true
    }
}

impl<'a> Entries<'a> {
    /// The entries, in order.
    pub fn iter(self) -> impl Iterator<Item = ReplayedEntry<'a>> {
        self.heads.iter().map(move |(head, changes)| ReplayedEntry {
            names: self.names,
            head,
            changes: self.changes.get(changes.clone()).unwrap_or_default(),
        })
    }

    /// Copies the entries into an owned buffer, without the dictionary's names.
    pub(super) fn to_run(self) -> Run {
        Run {
            segment: self.segment,
            heads: self.heads.to_vec(),
            changes: self.changes.to_vec(),
        }
    }

    /// Returns the bundles in the segment's dictionary so far, indexed by their numbers. The list
    /// starts empty in each segment.
    pub(crate) const fn bundle_names(self) -> &'a [BundleId] {
        self.names.bundles
    }

    /// The bundles that the entries change, with their dictionary numbers.
    pub(crate) fn bundles(self) -> impl ExactSizeIterator<Item = (u32, &'a BundleId)> {
        let bundle = move |change: &InternedChange| (change.bundle, self.names.bundle_of(change));
        self.changes.iter().map(bundle)
    }
}

impl<'a> ReplayedEntry<'a> {
    /// Returns the entry's author, with the leader's epoch if the entry has one.
    #[must_use]
    #[inline]
    pub fn signature(self) -> Signature<'a> {
        Signature {
            author: self.names.author(self.head),
            epoch: self.head.epoch,
        }
    }

    /// Returns the entry's changes in order, with borrowed names.
    pub fn changes(self) -> impl ExactSizeIterator<Item = Change<&'a BundleId, &'a BrokerId>> {
        self.changes
            .iter()
            .map(move |change| self.names.resolve(change))
    }

    /// Returns the dictionary number of the changed bundle and the change, or `None` unless the
    /// entry has exactly one change.
    #[inline(always)]
    pub(crate) fn only_change(self) -> Option<(u32, Change<&'a BundleId, &'a BrokerId>)> {
        let [change] = self.changes else {
            return None;
        };
        Some((change.bundle, self.names.resolve(change)))
    }
}

impl Replayed<'_> {
    /// Returns the approximate cost of reading and applying these records: their number of changes,
    /// but at least 1.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Entries(entries) => entries.changes.len().max(1),
            Self::Payload(Payload::Entry(entry)) => entry.changes().len().max(1),
            Self::Payload(Payload::Member(_)) => 1,
        }
    }

    /// Returns the number of entries, which is zero for a membership record.
    pub(crate) fn entry_count(&self) -> u64 {
        match self {
            Self::Entries(entries) => entries.heads.len() as u64,
            Self::Payload(payload) => u64::from(matches!(payload, Payload::Entry(_))),
        }
    }

    /// Returns the position after these records, given that they begin at `position`.
    pub(crate) fn end(&self, position: Position) -> Position {
        match self {
            Self::Entries(_) => Position::new(position.get() + self.entry_count()),
            Self::Payload(_) => position.next(),
        }
    }

    /// Returns the records that lie within `range` and the position of the first, or `None` if
    /// there are none. `position` is where `self` begins.
    pub(crate) fn within(
        self,
        position: Position,
        range: Range<Position>,
    ) -> Option<(Position, Self)> {
        let start = range.start.max(position);
        let end = range.end.min(self.end(position));
        if start >= end {
            return None;
        }
        let index = |at: Position| usize::try_from(at.get() - position.get()).ok();
        let inside = match self {
            Self::Entries(entries) => Self::Entries(Entries {
                heads: entries.heads.get(index(start)?..index(end)?)?,
                ..entries
            }),
            Self::Payload(_) => self,
        };
        Some((start, inside))
    }
}
