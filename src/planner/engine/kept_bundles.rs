//! Records why the bundles of a broker stay: each one, or only a summary.

use crate::ids::BundleId;
use crate::planner::{Amount, KeepReason, StopReason};

/// The bundles that stay on a broker that should shed.
#[derive(Debug, Default)]
pub(crate) struct KeptBundles {
    /// `None` if the plan does not explain single bundles.
    each: Option<Vec<(BundleId, KeepReason)>>,
    is_barred: bool,
    lacks_room: bool,
    lacks_gain: bool,
}

impl KeptBundles {
    /// Starts empty; `bundles` is the number of bundles to expect if the plan explains single ones.
    pub(crate) fn new(explained: bool, bundles: usize) -> Self {
        Self {
            each: explained.then(|| Vec::with_capacity(bundles)),
            ..Self::default()
        }
    }

    /// Whether the plan explains single bundles.
    pub(crate) const fn is_explained(&self) -> bool {
        self.each.is_some()
    }

    /// Records that a bundle stays.
    pub(crate) fn add(&mut self, bundle: &BundleId, rule: KeepReason) {
        match rule {
            KeepReason::NoLegalDestination { .. } => self.is_barred = true,
            KeepReason::NoRoom => self.lacks_room = true,
            KeepReason::WouldNotGain => self.lacks_gain = true,
            _ => {}
        }
        if let Some(each) = &mut self.each {
            each.push((bundle.clone(), rule));
        }
    }

    /// Returns why no bundle leaves the broker although it should shed.
    pub(crate) const fn stopped(&self, amount: Amount) -> StopReason {
        let Amount {
            measure, wanted, ..
        } = amount;
        if self.is_barred {
            StopReason::NoLegalDestination
        } else if self.lacks_room {
            StopReason::NoRoom
        } else if self.lacks_gain {
            StopReason::WouldNotGain { measure, wanted }
        } else {
            StopReason::NoBundleFits { measure, wanted }
        }
    }

    /// Returns the bundles with their rules, in the order considered.
    pub(crate) fn explained(self) -> Vec<(BundleId, KeepReason)> {
        self.each.unwrap_or_default()
    }
}
