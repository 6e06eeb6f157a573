//! Checks that an application's storage rejects the writes of a bundle's former owners.

use super::assertions::{expect_ok, violated};
use super::subject::TIMEOUT;
use crate::ids::{BundleId, Fence, KeyRange, Namespace};
use crate::sync::mpsc;
use std::error::Error;
use std::thread;
use std::time::Duration;

/// The longest time that a test holds a write back before its commit. The write continues earlier
/// if the competing claim and read have finished.
const STALL: Duration = Duration::from_secs(3);

const MIDDLE: u32 = 1 << 31;

/// An adapter through which [`check_storage`] tests your storage, as a map from keys to `u64`
/// values.
///
/// Implement it with the code that your service uses. Calls come from several threads, so give
/// each its own connection. Any error counts as a rejection.
pub trait FencedStorage: Sync {
    /// Claims the keys of `bundle` with the fencing token `fence`, so that writes with lower tokens
    /// are rejected. Do what your `acquire` hook does before it reads the bundle.
    ///
    /// # Errors
    ///
    /// Fails if any key of the bundle was claimed with a higher fencing token.
    fn claim(&self, bundle: &BundleId, fence: Fence) -> Result<(), Box<dyn Error>>;

    /// Resolves a write whose outcome is unknown, as an owner must before it reads again. When this
    /// method returns, the write has either taken effect or never will. The default repeats the
    /// claim, which is safe only if the storage never loses a claim.
    ///
    /// # Errors
    ///
    /// Fails if the storage cannot be reached.
    fn settle(&self, bundle: &BundleId, fence: Fence) -> Result<(), Box<dyn Error>> {
        self.claim(bundle, fence)
    }

    /// Returns the committed value of a key, or `None` if the key has no value.
    fn read(&self, namespace: &Namespace, key: u32) -> Option<u64>;

    /// Writes a key as the owner of `bundle`. Call `before_commit` after the fence was checked, at
    /// the last moment before the write takes effect. The suite stalls there.
    ///
    /// # Errors
    ///
    /// Fails if the fencing token is stale.
    fn write(
        &self,
        bundle: &BundleId,
        fence: Fence,
        key: u32,
        value: u64,
        before_commit: &dyn Fn(),
    ) -> Result<(), Box<dyn Error>>;
}

/// Tests that an empty storage fences stale owners: at a transfer, a split and a merge, during a
/// slow commit, and in a race. It also tests that an owner can settle its own slow commit. It takes
/// a few seconds. [Protecting your data](crate::guide::fencing) explains the rule.
///
/// # Panics
///
/// Panics with the rule that the storage violates.
pub fn check_storage(storage: &dyn FencedStorage) {
    let case = |name| Case {
        storage,
        namespace: expect_ok("the name is valid", Namespace::new(name)),
    };
    case("fencing/transfer").transfer();
    case("fencing/split").split();
    case("fencing/merge").merge();
    case("fencing/stale-claim").stale_claim();
    case("fencing/slow-commit").slow_commit();
    case("fencing/unknown-commit").unknown_commit();
    case("fencing/race").race();
}

/// One test of [`check_storage`]. Each test has its own namespace and starts with low fencing
/// tokens, so the storage must fence each namespace independently.
struct Case<'a> {
    storage: &'a dyn FencedStorage,
    namespace: Namespace,
}

type Owner = (BundleId, Fence);

impl Case<'_> {
    fn owner(&self, lower: u32, upper: u32, fence: u64) -> Owner {
        let range = expect_ok("the range is valid", KeyRange::new(lower, upper));
        let bundle = BundleId::new(self.namespace.clone(), range);
        (bundle, Fence::new(fence))
    }

    fn claim(&self, lower: u32, upper: u32, fence: u64) -> Owner {
        let (bundle, fence) = self.owner(lower, upper, fence);
        expect_ok("a new owner can claim", self.storage.claim(&bundle, fence));
        (bundle, fence)
    }

    fn read(&self, key: u32) -> Option<u64> {
        self.storage.read(&self.namespace, key)
    }

    fn accepts(&self, (bundle, fence): &Owner, key: u32) {
        let value = self.read(key).unwrap_or(0) + 1;
        let written = self.storage.write(bundle, *fence, key, value, &|| {});
        expect_ok("the owner can write", written);
        if self.read(key) != Some(value) {
            violated("an accepted write can be read");
        }
    }

    fn rejects(&self, (bundle, fence): &Owner, key: u32, rule: &str) {
        let before = self.read(key);
        let written = self.storage.write(bundle, *fence, key, 1_000, &|| {});
        if written.is_ok() || self.read(key) != before {
            violated(&format!("{rule}: fence {fence} wrote key {key:#010x}"));
        }
    }

    fn transfer(&self) {
        let old = self.claim(0, u32::MAX, 10);
        self.accepts(&old, 7);
        self.claim(0, u32::MAX, 20);
        // A claim whose answer was lost is repeated.
        let new = self.claim(0, u32::MAX, 20);
        for key in [7, 0, u32::MAX] {
            let rule = "a transfer fences keys that the new owner has not written yet";
            self.rejects(&old, key, rule);
            self.accepts(&new, key);
        }
    }

    fn split(&self) {
        let parent = self.claim(0, u32::MAX, 10);
        let rule = "a split fences the parent";
        let right = self.claim(MIDDLE, u32::MAX, 20);
        self.rejects(&parent, MIDDLE, rule);
        self.rejects(&parent, u32::MAX, rule);
        // Children share a fence.
        let left = self.claim(0, MIDDLE, 20);
        self.rejects(&parent, MIDDLE - 1, rule);
        self.accepts(&right, MIDDLE);
        // A neighbour's transfer changes nothing.
        self.claim(MIDDLE, u32::MAX, 30);
        self.accepts(&left, MIDDLE - 1);
    }

    fn merge(&self) {
        let left = self.claim(0, MIDDLE, 15);
        let right = self.claim(MIDDLE, u32::MAX, 10);
        let merged = self.claim(0, u32::MAX, 20);
        for (half, key) in [(left, MIDDLE - 1), (right, MIDDLE)] {
            self.rejects(&half, key, "a merge fences both halves");
            self.accepts(&merged, key);
        }
    }

    fn stale_claim(&self) {
        self.claim(0, u32::MAX, 20);
        let inner = self.claim(100, 200, 30);
        for (lower, upper, fence) in [(0, u32::MAX, 25), (199, 300, 25), (200, 300, 10)] {
            let (bundle, fence) = self.owner(lower, upper, fence);
            if self.storage.claim(&bundle, fence).is_ok() {
                violated("a claim fails if a higher fence has claimed any of its keys");
            }
        }
        self.accepts(&inner, 199);
    }

    fn slow_commit(&self) {
        let rule = "a slow commit cannot land after the successor has claimed and read";
        self.overtake(rule, |_| drop(self.claim(0, MIDDLE, 20)));
    }

    fn unknown_commit(&self) {
        let rule = "a commit with an unknown outcome cannot land after its owner has settled it";
        let owner = self.overtake(rule, |(bundle, fence)| {
            expect_ok("an owner can settle", self.storage.settle(bundle, *fence));
        });
        self.accepts(&owner, 7);
    }

    /// Stalls a write before its commit, runs `barrier`, and reads the key. Panics with `rule` if
    /// the stalled write changes the value after that read. Returns the owner that wrote.
    fn overtake(&self, rule: &str, barrier: impl FnOnce(&Owner)) -> Owner {
        let owner = self.claim(0, u32::MAX, 10);
        let (bundle, fence) = owner.clone();
        let (stalls, stalled) = mpsc::channel();
        let (has_read, successor_done) = mpsc::channel();
        let seen = thread::scope(|scope| {
            scope.spawn(move || {
                let stall = || {
                    let _ = stalls.send(());
                    let _ = successor_done.recv_timeout(STALL);
                };
                // The storage may finish this write first, or abort it.
                let _ = self.storage.write(&bundle, fence, 7, 1, &stall);
            });
            expect_ok(
                "a write calls `before_commit`",
                stalled.recv_timeout(TIMEOUT),
            );
            barrier(&owner);
            let seen = self.read(7);
            let _ = has_read.send(());
            seen
        });
        if self.read(7) != seen {
            violated(rule);
        }
        owner
    }

    /// Checks that no value of a counter is skipped or issued twice, while owners increment it from
    /// their caches and their successors concurrently take over, split and merge the bundle.
    fn race(&self) {
        let mut counted: Vec<u64> = thread::scope(|scope| {
            let owners = (1..=12).map(|fence| {
                let upper = if fence % 3 == 0 { MIDDLE } else { u32::MAX };
                let (bundle, fence) = self.claim(0, upper, fence);
                let cached = self.read(7).unwrap_or(0);
                let (counts, counting) = mpsc::channel();
                let owner = scope.spawn(move || {
                    let write = |value: &u64| {
                        let written = self.storage.write(&bundle, fence, 7, *value, &|| {});
                        let _ = counts.send(());
                        written.is_ok()
                    };
                    (cached + 1..=cached + 50).take_while(write).collect()
                });
                let _ = counting.recv_timeout(TIMEOUT);
                owner
            });
            let owners: Vec<thread::ScopedJoinHandle<'_, Vec<u64>>> = owners.collect();
            let counted = owners.into_iter().map(|owner| owner.join());
            counted
                .flat_map(|values| values.unwrap_or_else(|_| violated("a write does not panic")))
                .collect()
        });
        counted.sort_unstable();
        if !counted.into_iter().eq(1..=self.read(7).unwrap_or(0)) {
            violated("owners that race hand out each value of a counter once");
        }
    }
}
