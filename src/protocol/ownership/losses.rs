//! The bundles in which this process may have lost acknowledged writes.

use crate::clock::Tick;
use crate::ids::BundleId;
use crate::protocol::session::view::BrokerView;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a possible loss of writes is listed as a problem. No later event can clear it, but an
/// alert needs time to fire.
const LISTED_FOR: Duration = Duration::from_secs(600);

/// The bundles that may have lost writes, for the broker's list of problems and the report of
/// `close`.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    recent: Option<RecentLosses>,
    /// The bundles that `close` reports.
    pub(crate) for_close: BTreeSet<BundleId>,
}

/// A series of possible write losses, with less than [`LISTED_FOR`] between one and the next.
#[derive(Debug)]
struct RecentLosses {
    bundles: BTreeSet<BundleId>,
    last_bundle: BundleId,
    last_cause: String,
    last_at: Tick,
}

impl Losses {
    /// Returns the bundles that may have lost writes, while that is listed as a
    /// [problem](Self::problem).
    #[cfg(feature = "sim")]
    pub(crate) fn recent_bundles(&self, now: Tick) -> impl Iterator<Item = &BundleId> {
        self.listed(now)
            .into_iter()
            .flat_map(|recent| &recent.bundles)
    }

    pub(crate) fn problem(&self, now: Tick) -> Option<String> {
        let recent = self.listed(now)?;
        let bundle = &recent.last_bundle;
        let cause = &recent.last_cause;
        Some(match recent.bundles.len() {
            1 => format!("writes may be lost in {bundle}: {cause}"),
            count => format!("writes may be lost in {count} bundles, last in {bundle}: {cause}"),
        })
    }

    pub(crate) fn record(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        cause: impl Into<String>,
    ) {
        // An unhealthy broker has marked its own session, so it cannot tell whether it is drained too.
        if view.leaving.refuses_bundles() {
            self.for_close.insert(bundle.clone());
        }
        let earlier = self
            .recent
            .take()
            .filter(|recent| recent.is_listed(view.now));
        let mut bundles = earlier.map(|recent| recent.bundles).unwrap_or_default();
        bundles.insert(bundle.clone());
        self.recent = Some(RecentLosses {
            bundles,
            last_bundle: bundle.clone(),
            last_cause: cause.into(),
            last_at: view.now,
        });
    }

    fn listed(&self, now: Tick) -> Option<&RecentLosses> {
        self.recent.as_ref().filter(|recent| recent.is_listed(now))
    }
}

impl RecentLosses {
    fn is_listed(&self, now: Tick) -> bool {
        now.since(self.last_at) < LISTED_FOR
    }
}
