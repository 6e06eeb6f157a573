//! Placement by a hash: even, and without memory.

use super::Placement;
use crate::ids::{BrokerId, BundleId};

/// Spreads bundles evenly by a hash of bundle and broker: the broker with the highest hash gets the
/// bundle. So a broker that joins or leaves moves no bundle between the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(alias = "RandomPlacement")]
pub struct AtRandom {
    seed: u64,
}

impl AtRandom {
    /// Creates the placement. The same seed gives the same placement. Default: 0.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed }
    }

    /// Returns the candidate whose broker has the highest hash.
    pub(super) fn choose<'a, T>(
        self,
        bundle: &BundleId,
        candidates: &'a [T],
        broker: impl Fn(&T) -> &BrokerId,
    ) -> Option<&'a T> {
        use std::hash::{Hash, Hasher};
        if let [only] = candidates {
            return Some(only);
        }
        let mut of_bundle = siphasher::sip::SipHasher13::new_with_keys(self.seed, 0);
        bundle.namespace().as_str().hash(&mut of_bundle);
        of_bundle.write_u32(bundle.range().lower());
        let score = |broker: &BrokerId| {
            let mut hasher = of_bundle;
            broker.as_str().hash(&mut hasher);
            hasher.finish()
        };
        candidates.iter().max_by_key(|it| score(broker(it)))
    }
}

impl Placement for AtRandom {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        self.choose(bundle, candidates, |broker| broker).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{KeyRange, Namespace};
    use std::collections::BTreeMap;

    #[test]
    fn random_placement_is_even_and_depends_on_the_seed() {
        let brokers: Vec<_> = ["a", "b", "c"].map(|n| BrokerId::new(n).unwrap()).into();
        let namespace = Namespace::new("t/n").unwrap();
        let bundles: Vec<_> = (0..300)
            .map(|i| BundleId::new(namespace.clone(), KeyRange::new(i, i + 1).unwrap()))
            .collect();
        let places = |seed| -> Vec<_> {
            let mut placement = AtRandom::new(seed);
            let place = |bundle| placement.place(bundle, &brokers).unwrap();
            bundles.iter().map(place).collect()
        };
        assert_eq!(places(7), places(7));
        assert_ne!(places(7), places(8));
        let mut counts = BTreeMap::new();
        for broker in places(7) {
            *counts.entry(broker).or_insert(0) += 1;
        }
        // 100 each, give or take five standard deviations of about 8.
        assert!(
            counts.values().all(|count| (60..=140).contains(count)),
            "{counts:?}"
        );
    }
}
