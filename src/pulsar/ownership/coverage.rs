//! How the bundles of a namespace cover its key space.

use super::row::AuditRow;
use crate::ids::KeyRange;
use crate::state::State;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// How the bundles of a namespace cover its key space.
///
/// A deleted bundle covers nothing, and neither does a free one whose keys belong to another
/// bundle: it is left over from a namespace that was deleted and created again. During a split, the
/// parent and its children are not reported as overlapping.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The pairs of bundles whose key ranges overlap.
    pub overlaps: Vec<Overlap>,
    /// Keys that no bundle holds. Apache Pulsar writes the first record of a bundle when a client
    /// first looks it up, so a gap does not imply data loss.
    pub gaps: Vec<KeyRange>,
}

/// Two bundles of one namespace that hold the same keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// The bundle that begins first; the narrower one if both begin at the same key.
    pub first: KeyRange,
    /// The bundle that begins later; the wider one if both begin at the same key.
    pub second: KeyRange,
}

impl Coverage {
    /// Whether every key belongs to exactly one bundle.
    #[must_use]
    #[doc(alias = "is_complete")]
    pub fn is_whole(&self) -> bool {
        self.overlaps.is_empty() && self.gaps.is_empty()
    }
}

/// Drops the free bundles that share keys with a bundle in use, or with a newer free one. The input
/// and the result are the rows of one namespace, in order of their ranges.
pub(super) fn without_stale_free_bundles<'a>(
    rows: impl Iterator<Item = (KeyRange, &'a AuditRow)>,
) -> Vec<(KeyRange, &'a AuditRow)> {
    let rows =
        rows.filter(|(_, row)| !matches!(row.observed.record.state, State::Init | State::Deleted));
    let (mut free, mut current): (Vec<_>, Vec<_>) =
        rows.partition(|(_, row)| row.observed.record.state == State::Free);
    // Disjoint spans of the keys that are taken: the end of each by its start.
    let mut taken: BTreeMap<u32, u32> = BTreeMap::new();
    for (range, _) in &current {
        match taken
            .last_entry()
            .filter(|last| *last.get() > range.lower())
        {
            Some(mut last) => *last.get_mut() = range.upper().max(*last.get()),
            None => drop(taken.insert(range.lower(), range.upper())),
        }
    }
    free.sort_by_key(|(_, row)| Reverse(row.number));
    for (range, row) in free {
        let before = taken.range(..range.upper()).next_back();
        if before.is_none_or(|(_, end)| *end <= range.lower()) {
            taken.insert(range.lower(), range.upper());
            current.push((range, row));
        }
    }
    current.sort_by_key(|(range, _)| *range);
    current
}

/// Finds overlaps and gaps among the bundles of a namespace, given in order of their ranges.
///
/// Each overlap names a bundle and, of those before it, the one that reaches furthest.
pub(super) fn cover<'a>(rows: impl Iterator<Item = (KeyRange, &'a AuditRow)>) -> Coverage {
    let mut coverage = Coverage::default();
    let mut furthest: Option<(KeyRange, &AuditRow)> = None;
    for (range, row) in without_stale_free_bundles(rows) {
        let covered = furthest.map_or(0, |(before, _)| before.upper());
        match furthest {
            Some((before, of)) if before.overlaps(range) => {
                if !is_child(before, of, range) && !is_child(range, row, before) {
                    coverage.overlaps.push(Overlap {
                        first: before,
                        second: range,
                    });
                }
            }
            _ => coverage.gaps.extend(KeyRange::new(covered, range.lower())),
        }
        if range.upper() > covered {
            furthest = Some((range, row));
        }
    }
    let covered = furthest.map_or(0, |(before, _)| before.upper());
    coverage.gaps.extend(KeyRange::new(covered, u32::MAX));
    coverage
}

/// Whether `child` is, or may be, a child of a bundle that is being split.
pub(super) fn is_child(parent: KeyRange, row: &AuditRow, child: KeyRange) -> bool {
    let children = &row.observed.children;
    let inside = parent.lower() <= child.lower() && child.upper() <= parent.upper();
    row.observed.record.state == State::Splitting
        && inside
        && parent != child
        && (children.is_empty() || children.contains_key(&child))
}
