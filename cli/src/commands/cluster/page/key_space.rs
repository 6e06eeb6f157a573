//! Who holds which part of each namespace's key space, reduced to what a picture can show.

use super::Overview;
use crate::commands::cluster::overview::Role;
use crate::commands::offers::is_probe;
use deedbook::ids::{BrokerId, BundleId, Namespace};
use deedbook::protocol::signals::is_signal;
use deedbook::state::{Record, Row};
use deedbook::table::{Destination, Table};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of namespaces in the picture.
const STRIPS_MAX: usize = 24;

/// The number of low bits of a key that the picture ignores, so that bundles within the same 1/256
/// of the key space share a segment.
const CELL_BITS: u32 = 24;

/// The key space of a cluster.
#[derive(Clone, Debug)]
pub(super) struct KeySpace {
    /// The namespaces that most need attention.
    pub(super) strips: Vec<Strip>,
    /// How many namespaces are left out.
    pub(super) omitted: usize,
}

/// The row of the picture that shows one namespace.
#[derive(Clone, Debug)]
pub(super) struct Strip {
    pub(super) namespace: Namespace,
    pub(super) segments: Vec<Segment>,
}

/// A part of a namespace's strip in the picture. It covers one bundle or several narrow ones, and
/// shows the one in the most urgent condition.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) lower: u32,
    pub(super) upper: u32,
    pub(super) bundles: usize,
    pub(super) bundle: BundleId,
    pub(super) condition: Condition,
    pub(super) holder: Option<BrokerId>,
    pub(super) next: Option<BrokerId>,
}

/// What clients of a bundle experience, from harmless to urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    Served,
    Free,
    /// The bundle is served while a transfer or a merge is prepared.
    Offered,
    InFlight,
    /// The bundle's owner is dead, or has not opened it.
    Unserved,
}

impl KeySpace {
    pub(super) fn new(table: &Table, overview: &Overview) -> Self {
        let dead = overview
            .brokers
            .iter()
            .filter(|broker| broker.role == Role::Dead);
        let dead: BTreeSet<u64> = dead.map(|broker| broker.session).collect();
        let offers = overview
            .offers
            .iter()
            .map(|offer| (&offer.bundle, &offer.to));
        let offers: BTreeMap<_, _> = offers.collect();
        let unserved = BTreeSet::from_iter(
            overview
                .hooks
                .unserved
                .iter()
                .map(|unserved| &unserved.bundle),
        );
        let condition = |bundle: &BundleId, row: &Row| match &row.record {
            _ if unserved.contains(bundle) => Condition::Unserved,
            Record::Free => Condition::Free,
            Record::Owned { owner } if dead.contains(&owner.session.get()) => Condition::Unserved,
            Record::Owned { .. } if offers.contains_key(bundle) => Condition::Offered,
            Record::Owned { .. } if table.offer(bundle).is_some_and(is_probe) => {
                Condition::InFlight
            }
            Record::Owned { .. } => Condition::Served,
            _ => Condition::InFlight,
        };
        let mut strips: BTreeMap<&Namespace, Vec<Segment>> = BTreeMap::new();
        for (bundle, row) in table.rows() {
            if row.record == Record::Deleted || is_signal(bundle.namespace()) {
                continue;
            }
            let offered = || offers.get(bundle)?.as_ref();
            let segment = Segment {
                lower: bundle.range().lower(),
                upper: bundle.range().upper(),
                bundles: 1,
                bundle: bundle.clone(),
                condition: condition(bundle, row),
                holder: row.record.holder().map(|holder| holder.broker.clone()),
                next: (row.record.destination().or_else(offered))
                    .and_then(|name| Destination::from_name(name).broker())
                    .cloned(),
            };
            append(strips.entry(bundle.namespace()).or_default(), segment);
        }
        Self::most_urgent(strips)
    }

    fn most_urgent(strips: BTreeMap<&Namespace, Vec<Segment>>) -> Self {
        let mut strips = Vec::from_iter(strips);
        let omitted = strips.len().saturating_sub(STRIPS_MAX);
        strips.sort_by_cached_key(|(_, all)| {
            Reverse(all.iter().map(|segment| segment.condition).max())
        });
        strips.truncate(STRIPS_MAX);
        // Strips keep their places from one second to the next.
        strips.sort_by_key(|(namespace, _)| *namespace);
        let strips = strips.into_iter().map(|(namespace, segments)| Strip {
            namespace: namespace.clone(),
            segments,
        });
        Self {
            strips: strips.collect(),
            omitted,
        }
    }
}

/// Adds the next segment of a strip, joining it to the last one if both are too narrow to see.
fn append(segments: &mut Vec<Segment>, next: Segment) {
    let last = segments.last_mut();
    let Some(last) = last.filter(|last| last.lower >> CELL_BITS == next.upper >> CELL_BITS) else {
        return segments.push(next);
    };
    let lower = last.lower;
    let upper = next.upper;
    let bundles = last.bundles + 1;
    if next.condition > last.condition {
        *last = next;
    }
    (last.lower, last.upper, last.bundles) = (lower, upper, bundles);
}

#[cfg(test)]
mod tests {
    use super::*;
    use deedbook::ids::KeyRange;

    #[test]
    fn one_unserved_bundle_among_thousands_stays_visible() {
        let mut segments = Vec::new();
        for number in 0..10_000 {
            let lower = number << 18;
            let upper = (number + 1) << 18;
            let range = KeyRange::new(lower, upper).unwrap();
            let segment = Segment {
                lower,
                upper,
                bundles: 1,
                bundle: BundleId::new("a/b".parse().unwrap(), range),
                condition: [Condition::Served, Condition::Unserved][usize::from(number == 777)],
                holder: None,
                next: None,
            };
            append(&mut segments, segment);
        }
        assert!(segments.len() <= 512);
        assert_eq!(
            segments
                .iter()
                .map(|segment| segment.bundles)
                .sum::<usize>(),
            10_000
        );
        segments.retain(|segment| segment.condition == Condition::Unserved);
        let named = segments
            .iter()
            .map(|segment| segment.bundle.range().lower());
        assert_eq!(Vec::from_iter(named), [777 << 18]);
    }
}
