//! The storage that all nodes share. It knows no brokers, only fences: a new owner claims its keys
//! before it reads them, and from then on only its writes are accepted.
//!
//! One lock covers the fences and the values, so the check and the write are atomic. A database
//! needs more for that than a `SELECT` before the `UPDATE`: see docs/fencing.md.

use deedbook::{Fence, KeyRange, RangeFences};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Whether fencing tokens are checked. Without that, a former owner's late write is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fences {
    Checked,
    Ignored,
}

/// The error for a write whose key has been claimed with another fencing token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fenced;

/// The nodes' interface to storage, which may be local or remote.
pub(crate) trait Shared: Send + Sync {
    /// Claims the keys of a range, and returns their values.
    fn open(&self, range: KeyRange, fence: Fence) -> BTreeMap<u32, u64>;

    /// Writes a key, unless another fence has claimed it.
    fn write(&self, key: u32, value: u64, fence: Fence) -> Result<(), Fenced>;
}

#[derive(Debug)]
pub(crate) struct Storage {
    fences: Fences,
    /// Guards all that is stored. Nothing else is locked while it is held.
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    values: BTreeMap<u32, u64>,
    claims: RangeFences,
    stale_writes: u64,
    lost_counts: u64,
}

impl Storage {
    pub(crate) fn new(fences: Fences) -> Self {
        let inner = Mutex::default();
        Self { fences, inner }
    }

    /// How many stale writes were accepted, plus how many counts were overwritten without
    /// increasing.
    pub(crate) fn violations(&self) -> u64 {
        let inner = self.inner.lock();
        inner.stale_writes + inner.lost_counts
    }
}

impl Shared for Storage {
    fn open(&self, range: KeyRange, fence: Fence) -> BTreeMap<u32, u64> {
        let mut inner = self.inner.lock();
        // A stale owner may still read, but none of its writes will pass the check.
        let _ = inner.claims.claim(range, fence);
        let inside = inner.values.range(range.lower()..=range.last());
        inside.map(|(key, value)| (*key, *value)).collect()
    }

    fn write(&self, key: u32, value: u64, fence: Fence) -> Result<(), Fenced> {
        let mut inner = self.inner.lock();
        let is_stale = inner.claims.check(key, fence).is_err();
        if is_stale && self.fences == Fences::Checked {
            return Err(Fenced);
        }
        inner.stale_writes += u64::from(is_stale);
        let before = inner.values.insert(key, value);
        inner.lost_counts += u64::from(before >= Some(value));
        Ok(())
    }
}
