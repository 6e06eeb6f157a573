//! Follows the brokers and bundles that appear and disappear in a recorded history.
//!
//! Moves between brokers that stay are not followed: making those is the job of the strategy.

use super::brokers::Brokers;
use super::loads::Loads;
use crate::balance::SplitOrder;
use crate::ids::{BrokerId, BundleId, Cuts};
use crate::planner::split::{Split, SplitReason};
use crate::sim::load::Owners;
use crate::sim::scenario::{EventKind, Scenario};
use crate::state::Record;
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The owner of each bundle at one moment of a recording.
struct Recorded<'a>(BTreeMap<&'a BundleId, &'a BrokerId>);

/// Applies the changes of brokers and bundles in the recorded load since the time `previous`.
/// Returns events for the brokers that joined, which are already running, and for those about to
/// leave, which are already empty.
pub(super) fn follow<B: Brokers>(
    scenario: &Scenario,
    previous: Duration,
    brokers: &mut B,
    loads: &mut Loads,
) -> Result<Vec<EventKind>, B::Error> {
    let Some([before, after]) = scenario.load.recorded_change(previous, brokers.now()) else {
        return Ok(Vec::new());
    };
    let joining = after.keys().filter(|broker| !before.contains_key(*broker));
    let leaving = before.keys().filter(|broker| !after.contains_key(*broker));
    for broker in joining.clone() {
        if brokers.start(broker) {
            loads.reporter.join(brokers.now(), broker);
        }
    }
    brokers.settle()?;
    if !after.keys().any(|broker| brokers.is_alive(broker)) {
        return Ok(Vec::new());
    }
    let recorded = Recorded::new(after);
    let mut surplus = split(&recorded, brokers, loads)?;
    for broker in scenario.load.brokers() {
        let leaves = before.contains_key(broker) && !after.contains_key(broker);
        let served = brokers.served_by(broker);
        let gone = served.filter(|bundle| leaves || recorded.owner(bundle).is_none());
        surplus.extend(gone.cloned());
    }
    surplus.iter().for_each(|bundle| brokers.unload(bundle));
    brokers.settle()?;
    assign(&recorded, scenario, brokers, loads)?;
    let joining = joining.cloned().map(EventKind::Return);
    let leaving = leaving.filter(|broker| brokers.is_alive(broker));
    Ok(Vec::from_iter(
        joining.chain(leaving.cloned().map(EventKind::Drain)),
    ))
}

/// Splits the bundles that are divided in the recording. Only an owner can split, so free bundles
/// are assigned first. Returns the children of those free bundles, which the caller must unload
/// again.
fn split<B: Brokers>(
    recorded: &Recorded<'_>,
    brokers: &mut B,
    loads: &mut Loads,
) -> Result<BTreeSet<BundleId>, B::Error> {
    let rows = brokers.table().rows();
    let rows = rows.filter(|(_, row)| matches!(row.record, Record::Free | Record::Owned { .. }));
    let divided = rows.filter_map(|(bundle, _)| Some((bundle.clone(), recorded.cuts(bundle)?)));
    let divided = Vec::from_iter(divided);
    let mut free = BTreeSet::new();
    let mut parts = BTreeSet::new();
    for (bundle, cuts) in &divided {
        if is_free(brokers.table(), bundle) {
            free.insert(bundle.clone());
            parts.extend(bundle.children(cuts));
        }
    }
    place(free, brokers, loads)?;
    let orders = divided.into_iter().filter_map(|(bundle, cuts)| {
        let row = brokers.table().get(&bundle)?;
        let split = Split {
            broker: row.record.holder()?.broker.clone(),
            bundle,
            cuts,
            // Nothing reports these splits, and the recording does not give their reason.
            reason: SplitReason::Topics { topics: 0, max: 0 },
        };
        let expected = row.version;
        Some(SplitOrder { split, expected })
    });
    brokers.split(Vec::from_iter(orders))?;
    brokers.settle()?;
    Ok(parts)
}

/// Assigns each free bundle of the recording to its recorded owner. If that broker is down or
/// drained in the scenario, placement chooses another.
fn assign<B: Brokers>(
    recorded: &Recorded<'_>,
    scenario: &Scenario,
    brokers: &mut B,
    loads: &mut Loads,
) -> Result<(), B::Error> {
    let rows = brokers.table().rows();
    let free = rows.filter(|(_, row)| row.record == Record::Free);
    let wanted = free.filter_map(|(bundle, _)| Some((bundle.clone(), recorded.owner(bundle)?)));
    let wanted = Vec::from_iter(wanted);
    for (bundle, owner) in &wanted {
        if brokers.is_alive(owner) && !scenario.constraints.drained.contains(*owner) {
            brokers.assign(bundle, owner);
        }
    }
    brokers.settle()?;
    let left = wanted.into_iter().map(|(bundle, _)| bundle);
    let left = left.filter(|bundle| is_free(brokers.table(), bundle));
    place(left.collect(), brokers, loads)?;
    loads.report(brokers);
    Ok(())
}

fn place<B: Brokers>(
    bundles: BTreeSet<BundleId>,
    brokers: &mut B,
    loads: &mut Loads,
) -> Result<(), B::Error> {
    if !bundles.is_empty() {
        brokers.place(bundles, loads)?;
    }
    brokers.settle()
}

fn is_free(table: &Table, bundle: &BundleId) -> bool {
    table
        .get(bundle)
        .is_some_and(|row| row.record == Record::Free)
}

impl<'a> Recorded<'a> {
    fn new(owners: &'a Owners) -> Self {
        let mut by_bundle = BTreeMap::new();
        for (broker, bundles) in owners {
            by_bundle.extend(bundles.iter().map(|bundle| (bundle, broker)));
        }
        Self(by_bundle)
    }

    /// Returns the recorded bundles that overlap `bundle`, each with its owner.
    fn overlapping(&self, bundle: &BundleId) -> Vec<(&'a BundleId, &'a BrokerId)> {
        let overlaps = |(other, _): &(&&BundleId, _)| other.overlaps(bundle);
        let before = self.0.range::<BundleId, _>(..bundle).rev();
        let after = self.0.range::<BundleId, _>(bundle..);
        let both = before.take_while(overlaps);
        let both = both.chain(after.take_while(overlaps));
        both.map(|(other, owner)| (*other, *owner)).collect()
    }

    fn owner(&self, bundle: &BundleId) -> Option<&'a BrokerId> {
        self.overlapping(bundle).first().map(|(_, owner)| *owner)
    }

    /// The keys inside a bundle at which recorded bundles begin or end; `None` if there are none.
    fn cuts(&self, bundle: &BundleId) -> Option<Cuts> {
        let range = bundle.range();
        let others = self.overlapping(bundle).into_iter();
        let ends = others.flat_map(|(other, _)| [other.range().lower(), other.range().upper()]);
        let mut inside = BTreeSet::new();
        inside.extend(ends.filter(|key| range.lower() < *key && *key < range.upper()));
        Cuts::new(Vec::from_iter(inside)).ok()
    }
}
