//! Cancels async hooks that are overdue.

use crate::ids::{BundleId, IdMap};
use crate::pending::{self, Completer, Pending};
use crate::sync::Mutex;

/// The async `acquire`, `release` and `split` hooks that are running. Each bundle has at most one.
#[derive(Debug, Default)]
pub(crate) struct Cancellations {
    /// Guards the completer of each running hook, which cancels the hook when it is dropped. Held
    /// to add or remove one.
    running: Mutex<IdMap<BundleId, Completer<()>>>,
}

impl Cancellations {
    pub(crate) fn is_empty(&self) -> bool {
        self.running.lock().is_empty()
    }

    /// Registers the running hook of a bundle. Returns its cancellation signal, a `Pending` that is
    /// abandoned when the hook is removed.
    pub(crate) fn add(&self, bundle: &BundleId) -> Pending<()> {
        let (completer, cancelled) = pending::channel();
        let _earlier = self.running.lock().insert(bundle.clone(), completer);
        cancelled
    }

    /// Removes the hook of a bundle. If it is still running, its task drops the future and only
    /// then reports the failure, so the bundle's next hook cannot overlap with it.
    pub(crate) fn remove(&self, bundle: &BundleId) {
        let _hook = self.running.lock().remove(bundle);
    }
}
