//! The expected load of each broker: its report, and the bundles placed since.

use crate::ids::BrokerId;
use std::collections::BTreeMap;

/// The reported loads of brokers, in any unit, and the bundles placed since.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpectedLoads {
    brokers: BTreeMap<BrokerId, ExpectedLoad>,
    /// The load of an average bundle.
    bundle_load: f64,
}

#[derive(Clone, Copy, Debug, Default)]
struct ExpectedLoad {
    /// The broker's reported load, or `None` if it is unknown.
    load: Option<f64>,
    /// The number of bundles placed on the broker since its last report.
    placed: u32,
}

impl ExpectedLoads {
    /// Replaces the reports: the load and the number of bundles of each broker.
    pub(super) fn renew(
        &mut self,
        reports: impl IntoIterator<Item = (BrokerId, Option<f64>, usize)>,
    ) {
        self.brokers.clear();
        let mut load_all = 0.0;
        let mut bundles_all = 0.0;
        for (broker, load, bundles) in reports {
            let finite = load.filter(|load| load.is_finite());
            if let (Some(load), Ok(bundles)) = (finite, u32::try_from(bundles)) {
                load_all += load;
                bundles_all += f64::from(bundles);
            }
            self.brokers
                .insert(broker, ExpectedLoad { load, placed: 0 });
        }
        self.bundle_load = if bundles_all > 0.0 {
            load_all / bundles_all
        } else {
            0.0
        };
    }

    /// Returns the reported load of a broker.
    pub(super) fn reported(&self, broker: &BrokerId) -> Option<f64> {
        self.brokers.get(broker).and_then(|known| known.load)
    }

    /// Returns the least loaded candidate. A bundle placed since the last report counts as an
    /// average one; brokers of unknown load come last; ties are broken by name.
    pub(super) fn least<'a>(
        &self,
        candidates: impl Iterator<Item = &'a BrokerId>,
    ) -> Option<&'a BrokerId> {
        candidates.min_by(|a, b| {
            let (a_load, a_placed) = self.expected(a);
            let (b_load, b_placed) = self.expected(b);
            // On an idle or unknown cluster the loads are equal, and the number of bundles decides.
            let by_load = a_load.total_cmp(&b_load);
            by_load.then(a_placed.cmp(&b_placed)).then(a.cmp(b))
        })
    }

    /// Records that a broker got a bundle.
    pub(super) fn place(&mut self, broker: &BrokerId) {
        let entry = self.brokers.entry(broker.clone()).or_default();
        entry.placed = entry.placed.saturating_add(1);
    }

    /// Returns a broker's expected load, and the number of bundles placed on it since its last
    /// report. The load includes those bundles, and is infinite if the reported load is unknown.
    fn expected(&self, broker: &BrokerId) -> (f64, u32) {
        let ExpectedLoad { load, placed } = self.brokers.get(broker).copied().unwrap_or_default();
        let added = f64::from(placed) * self.bundle_load;
        (load.map_or(f64::INFINITY, |load| load + added), placed)
    }
}
