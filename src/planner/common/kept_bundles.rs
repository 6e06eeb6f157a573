//! Records why the bundles of a broker stay: each one, or only a summary.

use crate::ids::BundleId;
use crate::planner::{Amount, KeepReason, StopReason};

/// The bundles that stay on a broker that should shed.
#[derive(Debug, Default)]
pub(crate) struct KeptBundles {
    /// Each bundle that stays, with the reason; `None` if the plan does not explain single bundles.
    each: Option<Vec<(BundleId, KeepReason)>>,
    obstacle: Obstacle,
}

/// The kinds of reason why bundles stay, from the least to the most informative. The highest one
/// that occurs becomes the broker's stop reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    #[default]
    NothingFits,
    NoGain,
    Noise,
    NoRoom,
    Barred,
}

impl KeptBundles {
    /// Creates an empty record. If `explained` is set, it keeps a reason for each bundle, and
    /// reserves space for `bundles` of them.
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
        self.obstacle = self.obstacle.max(match rule {
            KeepReason::NoLegalDestination { .. } => Obstacle::Barred,
            KeepReason::NoRoom => Obstacle::NoRoom,
            KeepReason::WithinNoise { .. } => Obstacle::Noise,
            KeepReason::WouldNotGain => Obstacle::NoGain,
            _ => Obstacle::NothingFits,
        });
        if let Some(each) = &mut self.each {
            each.push((bundle.clone(), rule));
        }
    }

    /// Returns why no bundle leaves the broker although it should shed.
    pub(crate) const fn stopped(&self, amount: Amount) -> StopReason {
        let Amount {
            measure, wanted, ..
        } = amount;
        match self.obstacle {
            Obstacle::Barred => StopReason::NoLegalDestination,
            Obstacle::NoRoom => StopReason::NoRoom,
            Obstacle::Noise => StopReason::WithinNoise,
            Obstacle::NoGain => StopReason::WouldNotGain { measure, wanted },
            Obstacle::NothingFits => StopReason::NoBundleFits { measure, wanted },
        }
    }

    /// Returns each bundle that stays with its reason, in the order considered. The list is empty
    /// if the plan does not explain single bundles.
    pub(crate) fn explained(self) -> Vec<(BundleId, KeepReason)> {
        self.each.unwrap_or_default()
    }
}
