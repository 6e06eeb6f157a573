//! Bundles that have an owner or a destination, but whose keys nobody serves.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::protocol::ownership::bundles::{Bundles, Stage};
use crate::protocol::ownership::hook_runs::Run;
use crate::protocol::session::view::BrokerView;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// A bundle that is assigned or owned, but not served.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnservedBundle {
    /// The bundle.
    pub bundle: BundleId,
    /// The broker that is to serve it now, or that is still releasing it.
    pub broker: BrokerId,
    /// How long it has been unserved, over all attempts that the reporting broker has seen.
    pub unserved_for: Duration,
    /// How many attempts to open it have failed, on any broker.
    pub failed_attempts: u32,
    /// The error of the last failed attempt on the reporting broker.
    pub error: Option<String>,
}

/// All that this broker knows of, the longest unserved first.
pub(crate) fn all(view: &BrokerView, bundles: &Bundles, now: Tick) -> Vec<UnservedBundle> {
    let running = bundles.runs.all().map(|run| &run.bundle);
    let failed = bundles.failures.all().map(|(bundle, _)| bundle);
    let candidates: BTreeSet<_> = running
        .chain(failed)
        .chain(bundles.delayed.keys())
        .collect();
    let mut all: Vec<_> = candidates
        .into_iter()
        .filter_map(|bundle| one(view, bundles, now, bundle))
        .collect();
    let is_listed = |bundle| all.binary_search_by(|one| one.bundle.cmp(bundle)).is_ok();
    let unlisted = bundles.runs.all().filter(|run| !is_listed(&run.bundle));
    let mut released: Vec<_> = unlisted
        .filter_map(|run| releasing(view, now, run))
        .collect();
    released.sort_unstable_by(|a, b| a.bundle.cmp(&b.bundle));
    all.extend(released);
    all.sort_by_key(|unserved| Reverse(unserved.unserved_for));
    all
}

/// The bundle of a running `release`, if this broker still holds it: its next owner has to wait.
fn releasing(view: &BrokerView, now: Tick, run: &Run) -> Option<UnservedBundle> {
    let holder = view.table.get(&run.bundle)?.record.holder()?;
    (run.kind == "release" && holder.broker == view.me).then(|| UnservedBundle {
        bundle: run.bundle.clone(),
        broker: view.me.clone(),
        unserved_for: now.since(run.since),
        failed_attempts: 0,
        error: None,
    })
}

pub(crate) fn one(
    view: &BrokerView,
    bundles: &Bundles,
    now: Tick,
    bundle: &BundleId,
) -> Option<UnservedBundle> {
    let row = view.table.get(bundle)?;
    let holder = row.record.holder().map(|holder| &holder.broker);
    let broker = row.record.destination().or(holder)?;
    let opening = match bundles.stage(bundle) {
        Some(&Stage::Acquiring { fence, since }) => Some((fence, since)),
        _ => bundles.delayed.get(bundle).copied(),
    };
    let opening = opening.filter(|(fence, _)| *fence == row.fence);
    let failure = bundles.failures.get(bundle);
    let since = failure
        .map(|failure| failure.since)
        .or(opening.map(|(_, since)| since))?;
    Some(UnservedBundle {
        bundle: bundle.clone(),
        broker: broker.clone(),
        unserved_for: now.since(since),
        failed_attempts: failure.map_or(0, |failure| failure.attempts),
        error: failure.and_then(|failure| failure.error.clone()),
    })
}
