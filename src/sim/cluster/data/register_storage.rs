//! The storage that all brokers share. It keeps the highest fence of each key, and refuses lower
//! ones.

use crate::ids::{BundleId, Fence, Namespace};
use crate::sim::cluster::checkers::{Fences, Key, Violation};
use crate::sim::cluster::workload::client_request::{Access, Stored};
use std::collections::BTreeMap;

/// How many keys clients use, spread evenly over the key space.
const KEY_COUNT: u32 = 16;

/// One of the keys that clients use.
pub(in crate::sim) const fn key(index: u32) -> u32 {
    (index % KEY_COUNT) * (u32::MAX / KEY_COUNT)
}

/// The keys of a bundle that clients use.
pub(in crate::sim) fn keys_of(bundle: &BundleId) -> impl Iterator<Item = Key> + Clone {
    let keys = (0..KEY_COUNT)
        .map(key)
        .filter(|key| bundle.range().contains(*key));
    keys.map(|key| (bundle.namespace().clone(), key))
}

/// Whether the counter of a key is write-through. One in four is.
pub(in crate::sim) const fn is_write_through(key: u32) -> bool {
    key / (u32::MAX / KEY_COUNT) % 4 == 3
}

#[derive(Debug, Default)]
struct Cell {
    highest: Fence,
    stored: Stored,
}

/// The stored data.
#[derive(Debug, Default)]
pub(in crate::sim) struct RegisterStorage {
    cells: BTreeMap<(Namespace, u32), Cell>,
    pub(in crate::sim) written: u64,
    pub(in crate::sim) refused: u64,
}

impl RegisterStorage {
    /// Reads a bundle for a new owner; earlier owners are refused from then on. Returns `None` if
    /// this owner has already been replaced.
    pub(in crate::sim) fn load(
        &mut self,
        access: &Access,
        fences: &Fences,
    ) -> Result<Option<BTreeMap<u32, Stored>>, Violation> {
        let mut loaded = BTreeMap::new();
        for (_, key) in keys_of(&access.bundle) {
            match self.open(access, key, fences)? {
                Some(cell) => _ = loaded.insert(key, cell.stored),
                None => return Ok(None),
            }
        }
        Ok(Some(loaded))
    }

    /// Writes a value, however late it arrives. Returns `None` if it is refused.
    pub(in crate::sim) fn write(
        &mut self,
        access: &Access,
        key: u32,
        value: u64,
        fences: &Fences,
    ) -> Result<Option<Stored>, Violation> {
        let Some(cell) = self.open(access, key, fences)? else {
            self.refused += 1;
            return Ok(None);
        };
        cell.stored.version += 1;
        cell.stored.value = value;
        let stored = cell.stored;
        self.written += 1;
        Ok(Some(stored))
    }

    /// The cell of a key, or `None` if the fence is lower than the highest. Only a former owner's
    /// fence may be lower.
    fn open(
        &mut self,
        access: &Access,
        key: u32,
        fences: &Fences,
    ) -> Result<Option<&mut Cell>, Violation> {
        let namespace = access.bundle.namespace();
        let cell = self.cells.entry((namespace.clone(), key)).or_default();
        if access.fence >= cell.highest {
            cell.highest = access.fence;
            return Ok(Some(cell));
        }
        if fences.is_former(namespace, key, access.fence) {
            return Ok(None);
        }
        Err(Violation::OwnerRefused {
            highest: cell.highest,
            broker: access.broker.clone(),
            bundle: access.bundle.clone(),
            fence: access.fence,
        })
    }
}
