//! Keeps a bundle in place for some time after it has moved.

use crate::balance::{Config, Departure};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{ClusterLoad, Newcomers, Shedder};
use crate::protocol::MemberHistory;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The last move of each bundle, until it has cooled down.
#[derive(Debug, Default)]
pub(in crate::balance) struct CoolDown {
    pub(super) duration: Duration,
    /// Whether the duration is the default: the strategy sets none, and the configured value equals
    /// the default one. Only then is a bundle allowed to move to a new broker during its cool-down.
    is_default: bool,
    moved: BTreeMap<BundleId, Departure>,
}

impl CoolDown {
    /// Sets the duration of the cool-down to the strategy's own, or to `config.cool_down` if the
    /// strategy has none.
    pub(super) fn configure(&mut self, shedder: &dyn Shedder, config: &Config) {
        let own = shedder.cool_down();
        self.duration = own.unwrap_or(config.cool_down);
        self.is_default = own.is_none() && config.cool_down == Config::default().cool_down;
    }

    /// Records that a bundle has moved, unless a later move is known.
    pub(in crate::balance) fn record(&mut self, bundle: &BundleId, departure: &Departure) {
        let known = self.moved.get(bundle);
        if known.is_none_or(|known| known.at <= departure.at) {
            self.moved.insert(bundle.clone(), departure.clone());
        }
    }

    pub(super) fn expire(&mut self, now: Tick) {
        self.moved
            .retain(|_, moved| now.since(moved.at) < self.duration);
    }

    pub(in crate::balance) fn bundles(&self) -> impl Iterator<Item = &BundleId> {
        self.moved.keys()
    }

    /// The broker that a bundle left in its last known move.
    pub(super) fn source_of(&self, bundle: &BundleId) -> Option<&BrokerId> {
        Some(&self.moved.get(bundle)?.from)
    }

    /// Sets `since_unload` in each report: the time from the last move away from that broker until
    /// the report.
    pub(super) fn add_unload_times(&self, now: Tick, speedup: u32, load: &mut ClusterLoad) {
        let mut last_gave: BTreeMap<&BrokerId, Tick> = BTreeMap::new();
        for moved in self.moved.values() {
            let last = last_gave.entry(&moved.from).or_insert(moved.at);
            *last = moved.at.max(*last);
        }
        for (broker, reported) in &mut load.brokers {
            let gave = last_gave.get(broker).map(|at| now.since(*at));
            reported.since_unload =
                gave.map(|ago| ago.saturating_sub(reported.age).saturating_mul(speedup));
        }
    }

    /// Returns the bundles that may move to newer brokers despite their cool-down. The `kept`
    /// bundles are left out, because they must stay for another reason.
    pub(super) fn newcomers(
        &self,
        history: &MemberHistory,
        kept: &BTreeSet<BundleId>,
    ) -> Newcomers {
        if !self.is_default {
            return Newcomers::default();
        }
        let cooling_down = self
            .moved
            .iter()
            .filter(|(bundle, _)| !kept.contains(*bundle))
            .map(|(bundle, moved)| (bundle, moved.at));
        Newcomers::new(history.arrivals(), cooling_down)
    }
}
