//! Bundles that have an owner or a destination, but whose keys nobody serves.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::protocol::destinations::handovers::Handovers;
use crate::protocol::ownership::bundles::{Bundles, Opening};
use crate::protocol::ownership::local::Stage;
use crate::protocol::session::view::BrokerView;
use crate::table::Destination;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// A bundle that is assigned or owned, but not served.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnservedBundle {
    /// The bundle that no broker serves.
    pub bundle: BundleId,
    /// The broker that is releasing the bundle, or is to serve it next. While the bundle waits for
    /// a broker, this is the last one that failed.
    pub broker: BrokerId,
    /// How long the bundle has been unserved, over all attempts that the reporting broker has seen.
    pub unserved_for: Duration,
    /// How many attempts to open the bundle have failed, on any broker.
    pub failed_attempts: u32,
    /// The error of the last failed attempt on the reporting broker, or how many brokers have died
    /// while opening the bundle.
    pub error: Option<String>,
}

/// All unserved bundles that this broker knows of, the longest unserved first.
pub(crate) fn all(
    view: &BrokerView,
    bundles: &Bundles,
    tracker: &Handovers,
    now: Tick,
) -> Vec<UnservedBundle> {
    let candidates = BTreeSet::from_iter(candidates(bundles, tracker));
    let releases = bundles.runs.all().filter(|run| run.is_release());
    let releases: IdMap<_, _> = releases.map(|run| (&run.bundle, run.since)).collect();
    let describe = |bundle| {
        let released_since = releases.get(bundle).copied();
        one(view, bundles, tracker, now, bundle, released_since)
    };
    let mut all = Vec::from_iter(candidates.into_iter().filter_map(describe));
    all.sort_by_key(|unserved| Reverse(unserved.unserved_for));
    all
}

/// Returns the bundles to check when listing the unserved ones: those with a running hook, a
/// delayed `acquire` or a failed attempt. The result can contain duplicates.
pub(crate) fn candidates<'a>(
    bundles: &'a Bundles,
    tracker: &'a Handovers,
) -> impl Iterator<Item = &'a BundleId> {
    (bundles.runs.all().map(|run| &run.bundle))
        .chain(bundles.delayed.keys())
        .chain(bundles.failures.keys())
        .chain(tracker.unserved().iter())
}

/// Describes a bundle if it is unserved. `released_since` is when its running `release` began.
pub(crate) fn one(
    view: &BrokerView,
    bundles: &Bundles,
    tracker: &Handovers,
    now: Tick,
    bundle: &BundleId,
    released_since: Option<Tick>,
) -> Option<UnservedBundle> {
    let row = view.table.get(bundle)?;
    let holder = row.record.holder().map(|holder| &holder.broker);
    let opening = match bundles.stage(bundle) {
        Some(&Stage::Acquiring { fence, since }) => Some(Opening { fence, since }),
        _ => bundles.delayed.get(bundle).copied(),
    };
    let opening = opening.filter(|opening| opening.fence == row.fence);
    let attempts = view.table.attempts().of(bundle);
    let is_failing = attempts.is_some_and(|attempts| attempts.is_unserved(Some(row)))
        || bundles.has_failed_here(view, bundle)
        || opening.is_some();
    let local = bundles.failures.get(bundle).filter(|_| is_failing);
    let destination = row.record.destination().map(Destination::from_name);
    let crashes = match destination {
        Some(Destination::Suspended) => return None,
        Some(_) => view.table.crashes(bundle),
        None => 0,
    };
    let sightings = [
        local.map(|failure| failure.since),
        tracker.failing_since(bundle).filter(|_| is_failing),
        opening.map(|opening| opening.since),
        released_since.filter(|_| holder == Some(&view.me)),
    ];
    let since = sightings.into_iter().flatten().min()?;
    let last_failed = || attempts?.tried.last();
    let broker = holder.or(destination.and_then(Destination::broker));
    let crashed =
        (crashes > 1).then(|| format!("{crashes} brokers in a row died while opening it"));
    Some(UnservedBundle {
        bundle: bundle.clone(),
        broker: broker.or_else(last_failed).unwrap_or(&view.me).clone(),
        unserved_for: now.since(since),
        failed_attempts: bundles.failed_attempts(view, bundle),
        error: crashed.or(local.map(|failure| failure.error.clone())),
    })
}
