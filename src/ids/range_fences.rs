//! The highest fence of each key, for stores that check fences themselves.

use super::{Fence, KeyRange};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

/// Tracks which fencing token has claimed each key of one namespace.
///
/// Keep it under the same lock, or in the same transaction, as the data. An owner
/// [claims](Self::claim) its range before it reads, and each write is [checked](Self::check)
/// atomically with the write. If the data is durable, store this with it: the serde form is
/// versioned and stays readable.
///
/// # Examples
///
/// ```
/// use deedbook::{Fence, KeyRange, RangeFences};
///
/// let mut fences = RangeFences::default();
/// fences.claim(KeyRange::FULL, Fence::new(7))?;
/// assert!(fences.check(42, Fence::new(7)).is_ok());
///
/// // After a split, a child claims its keys with a new fence.
/// fences.claim(KeyRange::new(0, 100)?, Fence::new(9))?;
/// assert!(fences.check(42, Fence::new(7)).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RangeFences {
    /// Maps the first key of each interval to the fence that has claimed it. Stored; keep stable.
    #[serde(rename = "v1")]
    steps: BTreeMap<u32, Option<Fence>>,
}

/// A fence was rejected: it is stale, or it has not claimed the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("fence {fence} is stale or has not claimed key {key:#010x}")]
#[non_exhaustive]
pub struct FenceRejected {
    /// The rejected fence.
    pub fence: Fence,
    /// A key that the rejected fence does not hold.
    pub key: u32,
    /// The fence that has most recently claimed `key`, if any.
    pub current: Option<Fence>,
}

impl RangeFences {
    /// Checks that `fence` made the newest claim of `key`.
    ///
    /// # Errors
    ///
    /// [`FenceRejected`] for any other fence. A higher one is rejected too: its owner forgot to
    /// claim, so it may have read while its predecessor could still write.
    pub fn check(&self, key: u32, fence: Fence) -> Result<(), FenceRejected> {
        match self.fence_of(key) {
            Some(current) if current == fence => Ok(()),
            current => Err(FenceRejected {
                fence,
                key,
                current,
            }),
        }
    }

    /// Claims the keys of `range` for `fence`. Repeating a claim is allowed.
    ///
    /// # Errors
    ///
    /// [`FenceRejected`] if a higher fence has claimed any of the keys. Nothing changes then.
    pub fn claim(&mut self, range: KeyRange, fence: Fence) -> Result<(), FenceRejected> {
        let first = range.lower();
        let last = range.last();
        let inner = self.steps.range((Excluded(first), Included(last)));
        let keys: Vec<u32> = inner.map(|(key, _)| *key).collect();
        let mut all = keys.iter().copied().chain([first]);
        if let Some(key) = all.find(|key| self.fence_of(*key) > Some(fence)) {
            return self.check(key, fence);
        }
        if let Some(after) = last.checked_add(1) {
            self.steps.insert(after, self.fence_of(after));
        }
        for key in keys {
            self.steps.remove(&key);
        }
        self.steps.insert(first, Some(fence));
        Ok(())
    }

    fn fence_of(&self, key: u32) -> Option<Fence> {
        *self.steps.range(..=key).next_back()?.1
    }
}
