//! The entries that the benchmarks append. Each makes one transition of one bundle, as brokers do.

use deedbook::ids::{
    BrokerId, BundleId, Cuts, Holder, KeyRange, Namespace, Position, SessionToken,
};
use deedbook::log::{Append, Guard, Payload, codec};
use deedbook::state::{Body, Change, Entry, Record};
use std::sync::Arc;

/// How many bundles the entries change.
pub const BUNDLE_COUNT: usize = 100_000;

/// How many brokers own the bundles.
pub const BROKER_COUNT: usize = 100;

/// Returns `count` bundles, spread over up to a hundred namespaces.
#[must_use]
pub fn bundles(count: usize) -> Vec<BundleId> {
    // Each namespace has two bundles at least.
    let namespace_count = (count / 2).clamp(1, 100);
    let parts = u32::try_from(count.div_ceil(namespace_count)).unwrap();
    let namespaces = (0..namespace_count)
        .map(|index| Namespace::new(format!("tenant-{:02}/app-{index:04}", index % 10)).unwrap());
    let bundles = namespaces.flat_map(|namespace| {
        let cuts = Cuts::even(KeyRange::FULL, parts).unwrap();
        let ranges: Vec<_> = cuts.parts(KeyRange::FULL).collect();
        let bundle = move |range| BundleId::new(namespace.clone(), range);
        ranges.into_iter().map(bundle)
    });
    bundles.take(count).collect()
}

/// The broker with this number.
#[must_use]
pub fn broker(index: usize) -> BrokerId {
    BrokerId::new(format!(
        "broker-{:03}.eu-north.example:8080",
        index % BROKER_COUNT
    ))
    .unwrap()
}

/// Returns `count` entries of one session that change these bundles. Successive entries change
/// bundles that are far apart.
#[must_use]
pub fn entries(bundles: &[BundleId], session: u64, count: usize) -> Vec<Arc<Entry>> {
    let brokers: Vec<_> = (0..BROKER_COUNT).map(broker).collect();
    let entry = |index: usize| {
        let bundle = &bundles[index.wrapping_mul(7919) % bundles.len()];
        let owner = &brokers[index % BROKER_COUNT];
        let next = match index % 3 {
            0 => Record::Assigning {
                destination: owner.clone(),
            },
            1 => Record::Free,
            _ => Record::Releasing {
                source: Holder::new(owner.clone(), SessionToken::new(session)),
                destination: Some(brokers[(index + 1) % BROKER_COUNT].clone()),
            },
        };
        Arc::new(Entry {
            author: Holder::new(owner.clone(), SessionToken::new(session)),
            counter: index as u64,
            epoch: None,
            body: Body::Changes(vec![Change {
                bundle: bundle.clone(),
                expected: Position::new(index as u64),
                next: Some(next),
            }]),
        })
    };
    (0..count).map(entry).collect()
}

/// The append of an entry, without a guard.
#[must_use]
pub fn unguarded(entry: &Arc<Entry>) -> Append {
    Append {
        entry: Arc::clone(entry),
        guard: Guard::None,
    }
}

/// The entries as self-contained bytes, for logs without a dictionary of names.
#[must_use]
pub fn encoded(entries: &[Arc<Entry>]) -> Vec<Vec<u8>> {
    let encode = |entry: &Arc<Entry>| codec::encode(&Payload::Entry(Arc::clone(entry))).unwrap();
    entries.iter().map(encode).collect()
}

/// A deterministic pseudo-random generator.
pub(super) struct XorShift(pub(super) u64);

impl XorShift {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound as u64) as usize
    }
}
