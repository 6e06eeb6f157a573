//! Deserialises a map with many bundles into less memory.
//!
//! Parsing each key by itself would give it its own copy of the namespace, and inserting sorted keys
//! one by one would leave the nodes of the map half empty. Together, that triples the memory of a
//! load report.

use super::BundleId;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

/// Deserialises a map keyed by bundle, in which adjacent keys share one copy of their namespace.
/// Use it with `#[serde(deserialize_with)]`. It accepts the same input as the map's own
/// implementation.
pub(crate) fn deserialize_bundle_map<'de, D: Deserializer<'de>, V: Deserialize<'de>>(
    deserializer: D,
) -> Result<BTreeMap<BundleId, V>, D::Error> {
    deserializer.deserialize_map(BundleMap(PhantomData))
}

struct BundleMap<V>(PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for BundleMap<V> {
    type Value = BTreeMap<BundleId, V>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut entries: Vec<(BundleId, V)> = Vec::new();
        while let Some((mut bundle, value)) = map.next_entry::<BundleId, V>()? {
            if let Some((last, _)) = entries.last()
                && last.namespace() == bundle.namespace()
            {
                bundle = BundleId::new(last.namespace().clone(), bundle.range());
            }
            entries.push((bundle, value));
        }
        Ok(BTreeMap::from_iter(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_equals_the_usual_one_and_stores_each_namespace_once() {
        let json = r#"{
            "shop/carts/0x80000000_0xffffffff": 1,
            "shop/carts/0x00000000_0x80000000": 2,
            "shop/carts/0x80000000_0xffffffff": 3,
            "shop/users/0x00000000_0xffffffff": 4
        }"#;
        let map: BTreeMap<BundleId, u8> =
            deserialize_bundle_map(&mut serde_json::Deserializer::from_str(json)).unwrap();
        assert_eq!(map, serde_json::from_str(json).unwrap());
        let names = Vec::from_iter(map.keys().map(|it| it.namespace().as_str().as_ptr()));
        assert_eq!(names.first(), names.get(1));
    }
}
