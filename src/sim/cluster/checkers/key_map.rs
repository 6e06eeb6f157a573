//! Looks up and overwrites key ranges in a sorted map of disjoint bundles.

use crate::ids::{BundleId, KeyRange};
use std::collections::BTreeMap;

/// Returns the entries of `map` whose bundles overlap `bundle`, in descending order. The bundles of
/// `map` must be disjoint.
pub(in crate::sim) fn overlapping<'a, V>(
    map: &'a BTreeMap<BundleId, V>,
    bundle: &'a BundleId,
) -> impl Iterator<Item = (&'a BundleId, &'a V)> {
    let last = part(bundle, bundle.range().upper() - 1, u32::MAX);
    let candidates = last.into_iter().flat_map(|last| map.range(..=last).rev());
    candidates.take_while(|(other, _)| other.overlaps(bundle))
}

/// Gives all keys of `bundle` a new value. Entries that overlap it keep their other keys.
pub(in crate::sim) fn overwrite<V: Clone>(
    map: &mut BTreeMap<BundleId, V>,
    bundle: &BundleId,
    value: V,
) {
    let old = overlapping(map, bundle).map(|(other, value)| (other.clone(), value.clone()));
    for (other, value) in old.collect::<Vec<_>>() {
        map.remove(&other);
        let before = part(bundle, other.range().lower(), bundle.range().lower());
        let after = part(bundle, bundle.range().upper(), other.range().upper());
        for rest in before.into_iter().chain(after) {
            map.insert(rest, value.clone());
        }
    }
    map.insert(bundle.clone(), value);
}

/// Returns the bundle from `lower` to `upper` in the namespace of `bundle`, or `None` if that range
/// is empty.
fn part(bundle: &BundleId, lower: u32, upper: u32) -> Option<BundleId> {
    let range = KeyRange::new(lower, upper).ok()?;
    Some(BundleId::new(bundle.namespace().clone(), range))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::rng::Rng;

    #[test]
    fn overwrite_keeps_the_last_value_of_each_key() {
        let bundle = |namespace: usize, lower: usize, upper: usize| {
            let range = KeyRange::new(lower as u32, upper as u32).unwrap();
            BundleId::new(format!("t/{namespace}").parse().unwrap(), range)
        };
        let mut rng = Rng::new(1);
        let mut map = BTreeMap::new();
        let mut model = [[None; 20]; 2];
        for value in 0..200 {
            let namespace = rng.below(2) as usize;
            let lower = rng.below(20) as usize;
            let upper = lower + 1 + rng.below(20 - lower as u64) as usize;
            overwrite(&mut map, &bundle(namespace, lower, upper), value);
            model[namespace][lower..upper].fill(Some(value));
            for (key, expected) in model[namespace].iter().enumerate() {
                let one = bundle(namespace, key, key + 1);
                let found = overlapping(&map, &one).map(|(_, value)| value);
                assert!(found.eq(expected), "key {key} after write {value}");
            }
        }
    }
}
