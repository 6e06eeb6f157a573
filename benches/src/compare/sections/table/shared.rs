//! Ways in which one writer and many readers can share the owners of bundles.

use crate::compare::corpus;
use arc_swap::ArcSwap;
use deedbook::ids::{BrokerId, BundleId, Fence, Holder, Position, SessionToken};
use deedbook::state::{Record, Row};
use left_right::{Absorb, ReadHandleFactory, WriteHandle};
use parking_lot::{Mutex, RwLock};
use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

/// The owners, set by the writer and looked up by readers.
pub(super) trait Owners: Send + Sync {
    /// Sets a bundle's row. Only one thread at a time calls this.
    fn set(&self, bundle: &BundleId, row: Row);

    /// The broker that holds a bundle.
    fn owner(&self, bundle: &BundleId) -> Option<BrokerId>;
}

/// A way to share, with its name.
type Candidate = (&'static str, fn(&[BundleId]) -> Arc<dyn Owners>);

pub(super) const CANDIDATES: [Candidate; 6] = [
    ("one lock (parking_lot)", |bundles| {
        Arc::new(SingleLock(RwLock::new(row_map(bundles))))
    }),
    ("one lock, readers first (std)", |bundles| {
        Arc::new(StdLock::new(row_map(bundles)))
    }),
    ("256 locks (parking_lot)", |bundles| {
        Arc::new(Shards::new(bundles))
    }),
    ("papaya", |bundles| {
        Arc::new(Papaya(row_map(bundles).into_iter().collect()))
    }),
    ("arc-swap of a persistent map (rpds)", |bundles| {
        Arc::new(ArcSwapMap(ArcSwap::from_pointee(
            row_map(bundles).into_iter().collect(),
        )))
    }),
    ("left-right", |bundles| Arc::new(LeftRight::new(bundles))),
];

type RowMap = HashMap<BundleId, Row>;

fn row_map(bundles: &[BundleId]) -> RowMap {
    let rows = bundles.iter().enumerate();
    rows.map(|(index, bundle)| (bundle.clone(), row(index, 1)))
        .collect()
}

fn owner(row: &Row) -> Option<BrokerId> {
    row.record.holder().map(|holder| holder.broker.clone())
}

struct SingleLock(RwLock<RowMap>);

impl Owners for SingleLock {
    fn set(&self, bundle: &BundleId, row: Row) {
        self.0.write().insert(bundle.clone(), row);
    }

    fn owner(&self, bundle: &BundleId) -> Option<BrokerId> {
        self.0.read().get(bundle).and_then(owner)
    }
}

#[expect(clippy::disallowed_types, reason = "it is one of those compared")]
struct StdLock(std::sync::RwLock<RowMap>);

#[expect(clippy::disallowed_types, reason = "it is one of those compared")]
impl StdLock {
    fn new(rows: RowMap) -> Self {
        Self(std::sync::RwLock::new(rows))
    }
}

impl Owners for StdLock {
    fn set(&self, bundle: &BundleId, row: Row) {
        self.0.write().unwrap().insert(bundle.clone(), row);
    }

    fn owner(&self, bundle: &BundleId) -> Option<BrokerId> {
        self.0.read().unwrap().get(bundle).and_then(owner)
    }
}

const SHARD_COUNT: usize = 256;

struct Shards {
    hasher: RandomState,
    shards: Vec<RwLock<RowMap>>,
}

impl Shards {
    fn new(bundles: &[BundleId]) -> Self {
        let shards = Self {
            hasher: RandomState::new(),
            shards: (0..SHARD_COUNT).map(|_| RwLock::default()).collect(),
        };
        for (bundle, row) in row_map(bundles) {
            shards.set(&bundle, row);
        }
        shards
    }

    fn shard_for(&self, bundle: &BundleId) -> &RwLock<RowMap> {
        let hash = self.hasher.hash_one(bundle);
        &self.shards[hash as usize % SHARD_COUNT]
    }
}

impl Owners for Shards {
    fn set(&self, bundle: &BundleId, row: Row) {
        self.shard_for(bundle).write().insert(bundle.clone(), row);
    }

    fn owner(&self, bundle: &BundleId) -> Option<BrokerId> {
        self.shard_for(bundle).read().get(bundle).and_then(owner)
    }
}

struct Papaya(papaya::HashMap<BundleId, Row>);

impl Owners for Papaya {
    fn set(&self, bundle: &BundleId, row: Row) {
        self.0.pin().insert(bundle.clone(), row);
    }

    fn owner(&self, bundle: &BundleId) -> Option<BrokerId> {
        self.0.pin().get(bundle).and_then(owner)
    }
}

struct ArcSwapMap(ArcSwap<rpds::HashTrieMapSync<BundleId, Row>>);

impl Owners for ArcSwapMap {
    fn set(&self, bundle: &BundleId, row: Row) {
        let next = self.0.load().insert(bundle.clone(), row);
        self.0.store(Arc::new(next));
    }

    fn owner(&self, bundle: &BundleId) -> Option<BrokerId> {
        self.0.load().get(bundle).and_then(owner)
    }
}

/// Two maps: readers see one while the writer changes the other.
struct LeftRight {
    writer: Mutex<WriteHandle<LeftRightMap, (BundleId, Row)>>,
    readers: ReadHandleFactory<LeftRightMap>,
}

#[derive(Clone, Default)]
struct LeftRightMap(RowMap);

impl Absorb<(BundleId, Row)> for LeftRightMap {
    fn absorb_first(&mut self, (bundle, row): &mut (BundleId, Row), _: &Self) {
        self.0.insert(bundle.clone(), row.clone());
    }

    fn sync_with(&mut self, first: &Self) {
        self.0.clone_from(&first.0);
    }
}

impl LeftRight {
    fn new(bundles: &[BundleId]) -> Self {
        let (mut writer, reader) = left_right::new::<LeftRightMap, (BundleId, Row)>();
        for row in row_map(bundles) {
            writer.append(row);
        }
        writer.publish();
        Self {
            writer: Mutex::new(writer),
            readers: reader.factory(),
        }
    }
}

impl Owners for LeftRight {
    fn set(&self, bundle: &BundleId, row: Row) {
        let mut writer = self.writer.lock();
        writer.append((bundle.clone(), row));
        writer.publish();
    }

    fn owner(&self, bundle: &BundleId) -> Option<BrokerId> {
        thread_local! {
            static READER: RefCell<Option<(usize, left_right::ReadHandle<LeftRightMap>)>> =
                const { RefCell::new(None) };
        }
        let key = std::ptr::from_ref(self) as usize;
        READER.with_borrow_mut(|reader| {
            if reader.as_ref().is_none_or(|(address, _)| *address != key) {
                *reader = Some((key, self.readers.handle()));
            }
            let (_, reader) = reader.as_ref()?;
            reader.enter()?.0.get(bundle).and_then(owner)
        })
    }
}

/// A row of a bundle that is owned.
pub(super) fn row(index: usize, version: u64) -> Row {
    let session = SessionToken::new(1);
    Row {
        record: Record::Owned {
            owner: Holder::new(corpus::broker(index), session),
        },
        version: Position::new(version),
        fence: Fence::new(1),
    }
}
