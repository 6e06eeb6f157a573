//! Compares `RangeFences` with a model that has a fence for each key, and runs the conformance
//! suite for storage on it.

use deedbook::testing::conformance::{FencedStorage, check_storage};
use deedbook::{BundleId, Fence, KeyRange, Namespace, RangeFences};
use parking_lot::Mutex;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::error::Error;

#[derive(Default)]
struct InMemory(Mutex<BTreeMap<Namespace, Shard>>);

type Shard = (RangeFences, BTreeMap<u32, u64>);

impl FencedStorage for InMemory {
    fn claim(&self, bundle: &BundleId, fence: Fence) -> Result<(), Box<dyn Error>> {
        let mut all = self.0.lock();
        let (fences, _) = all.entry(bundle.namespace().clone()).or_default();
        Ok(fences.claim(bundle.range(), fence)?)
    }

    fn read(&self, namespace: &Namespace, key: u32) -> Option<u64> {
        self.0.lock().get(namespace)?.1.get(&key).copied()
    }

    fn write(
        &self,
        bundle: &BundleId,
        fence: Fence,
        key: u32,
        value: u64,
        before_commit: &dyn Fn(),
    ) -> Result<(), Box<dyn Error>> {
        let mut all = self.0.lock();
        let (fences, values) = all.entry(bundle.namespace().clone()).or_default();
        fences.check(key, fence)?;
        before_commit();
        values.insert(key, value);
        Ok(())
    }
}

#[test]
fn store_with_range_fences_passes_the_suite() {
    check_storage(&InMemory::default());
}

#[test]
fn version_1_format_round_trips() {
    let stored = r#"{"v1":{"10":7,"20":null}}"#;
    let mut fences = RangeFences::default();
    fences
        .claim(KeyRange::new(10, 20).unwrap(), Fence::new(7))
        .unwrap();
    assert_eq!(serde_json::to_string(&fences).unwrap(), stored);
    assert_eq!(serde_json::from_str::<RangeFences>(stored).unwrap(), fences);
}

/// Keys at both ends of the key space.
const KEYS: [u32; 8] = [0, 1, 2, 3, 4, u32::MAX - 2, u32::MAX - 1, u32::MAX];

proptest! {
    #[test]
    fn range_fences_act_like_a_fence_for_each_key(
        claims in prop::collection::vec((0..8_usize, 0..8_usize, 0..6_u64), 0..20),
    ) {
        let mut fences = RangeFences::default();
        let mut model = KEYS.map(|key| (key, None));
        for (lower, upper, fence) in claims {
            let Ok(range) = KeyRange::new(KEYS[lower], KEYS[upper]) else { continue };
            let mut inside = model.iter().filter(|(key, _)| range.contains(*key));
            let is_stale = inside.any(|(_, claimed)| *claimed > Some(fence));
            prop_assert_eq!(fences.claim(range, Fence::new(fence)).is_err(), is_stale);
            for (key, claimed) in &mut model {
                prop_assert_eq!(range.contains(*key), (range.lower()..=range.last()).contains(key));
                if !is_stale && range.contains(*key) {
                    *claimed = Some(fence);
                }
                for fence in 0..6 {
                    let is_accepted = fences.check(*key, Fence::new(fence)).is_ok();
                    prop_assert_eq!(is_accepted, *claimed == Some(fence));
                }
            }
        }
    }
}
