//! What this process has open: its bundles, each with a value of the embedder.

use super::handler::{Completion, OwnershipHandler};
use crate::ids::{BrokerId, BundleId, Fence, Shards, SharedIdMap};
use crate::protocol::Origin;
use crate::sync::Mutex;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Weak};

/// A bundle that this broker serves, with its fence and with the value that
/// [`acquire`](super::AsyncHandler::acquire) returned for it. It dereferences to that value. Cheap
/// to clone.
///
/// The value lives until the last clone is dropped, which may be after the bundle was released: a
/// request that is under way keeps what it works with. Storage must refuse its writes then, by the
/// [fence](Self::fence).
pub struct Served<T = ()>(Arc<Opened<T>>);

struct Opened<T> {
    bundle: BundleId,
    fence: Fence,
    value: T,
}

impl<T> Served<T> {
    /// The bundle.
    #[must_use]
    pub fn bundle(&self) -> &BundleId {
        &self.0.bundle
    }

    /// The fencing token: send it to storage with each write.
    #[must_use]
    pub fn fence(&self) -> Fence {
        self.0.fence
    }
}

impl<T> Deref for Served<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T> Clone for Served<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// The same bundle with the same fence: there is one value for each ownership.
impl<T> PartialEq for Served<T> {
    fn eq(&self, other: &Self) -> bool {
        (self.bundle(), self.fence()) == (other.bundle(), other.fence())
    }
}

impl<T> Eq for Served<T> {}

impl<T> fmt::Debug for Served<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Served")
            .field("bundle", self.bundle())
            .field("fence", &self.fence())
            .finish_non_exhaustive()
    }
}

/// The bundles that hooks have opened and not closed. Whether this broker still owns one of them,
/// [`Holdings`](crate::protocol::Holdings) know.
pub(super) struct OpenBundles<T>(Shards<SharedIdMap<BundleId, OpenBundle<T>>>);

/// An entry of the map, which may drop it long after it was removed.
struct OpenBundle<T> {
    /// Guards what keeps the value alive, until the entry is removed.
    kept: Mutex<Option<Served<T>>>,
    /// The same for threads that must not wait.
    found: Weak<Opened<T>>,
}

impl<T> OpenBundle<T> {
    fn find(&self) -> Option<Served<T>> {
        self.found.upgrade().map(Served)
    }

    fn close(&self) -> Option<Served<T>> {
        self.kept.lock().take()
    }
}

impl<T: Send + Sync + 'static> Default for OpenBundles<T> {
    fn default() -> Self {
        Self(Shards::shared())
    }
}

impl<T> OpenBundles<T> {
    /// Adds a bundle that was opened, in place of an earlier ownership.
    pub(super) fn open(&self, bundle: BundleId, fence: Fence, value: T) {
        let served = Served(Arc::new(Opened {
            bundle: bundle.clone(),
            fence,
            value,
        }));
        let found = Arc::downgrade(&served.0);
        let kept = Mutex::new(Some(served));
        let before = self
            .0
            .of(&bundle)
            .pin()
            .insert(bundle, OpenBundle { kept, found })
            .map(OpenBundle::close);
        drop(before);
    }

    /// Takes out a bundle that is to be closed.
    pub(super) fn close(&self, bundle: &BundleId) -> Option<Served<T>> {
        self.0.of(bundle).pin().remove(bundle)?.close()
    }

    /// An open bundle. Takes no lock.
    pub(super) fn find(&self, bundle: &BundleId) -> Option<Served<T>> {
        self.0.of(bundle).pin().get(bundle)?.find()
    }

    /// All open bundles, in order.
    pub(super) fn all(&self) -> Vec<Served<T>> {
        let mut all = Vec::new();
        for map in self.0.iter() {
            all.extend(map.pin().values().filter_map(OpenBundle::find));
        }
        all.sort_unstable_by(|a, b| a.bundle().cmp(b.bundle()));
        all
    }
}

/// Notes which bundles the hooks of an embedder open that keeps the values itself.
pub(super) struct Noting<H> {
    pub(super) handler: H,
    pub(super) open: Arc<OpenBundles<()>>,
}

impl<H: OwnershipHandler> OwnershipHandler for Noting<H> {
    fn acquire(&self, bundle: &BundleId, fence: Fence, done: Completion) {
        // It counts only once the hook has ended: until then the broker does not serve the bundle.
        self.open.open(bundle.clone(), fence, ());
        self.handler.acquire(bundle, fence, done);
    }

    fn release(&self, bundle: &BundleId, fence: Fence, to: Option<&BrokerId>, done: Completion) {
        self.open.close(bundle);
        self.handler.release(bundle, fence, to, done);
    }

    fn split(&self, bundle: &BundleId, fence: Fence, children: &[BundleId], done: Completion) {
        self.handler.split(bundle, fence, children, done);
    }

    fn prepare(&self, bundle: &BundleId, origin: &Origin, done: Completion) {
        self.handler.prepare(bundle, origin, done);
    }

    fn cancel(&self, bundle: &BundleId) {
        self.handler.cancel(bundle);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundles_of_many_namespaces_are_found_and_listed_in_order() {
        let bundle = |number| {
            format!("acme/{number:03}/0x00000000_0xffffffff")
                .parse()
                .unwrap()
        };
        let open = OpenBundles::default();
        (0..100).for_each(|number| open.open(bundle(number), Fence::new(1), number));
        assert_eq!(open.close(&bundle(0)).as_deref(), Some(&0));
        assert_eq!(open.find(&bundle(7)).as_deref(), Some(&7));
        assert!(open.all().iter().map(|served| **served).eq(1..100));
    }
}
