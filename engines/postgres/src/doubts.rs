//! Tracks the ownerships that have a commit whose outcome is unknown.

use crate::error::Error;
use deedbook::{BundleId, Fence};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// Set once the commits that were in doubt at its creation are settled.
type Settled = Arc<OnceCell<()>>;

/// Guards the newest unsettled ownership of each bundle. A claim has settled the older ones.
#[derive(Debug, Default)]
pub(crate) struct Doubts(Mutex<BTreeMap<BundleId, (Fence, Settled)>>);

impl Doubts {
    pub(crate) fn add(&self, bundle: &BundleId, fence: Fence) {
        let mut doubts = self.0.lock();
        if doubts.get(bundle).is_none_or(|(known, _)| *known <= fence) {
            doubts.insert(bundle.clone(), (fence, Settled::default()));
        }
    }

    /// Returns when the ownership has no commit in doubt. Concurrent callers share one `settle`.
    pub(crate) async fn resolve<F: Future<Output = Result<(), Error>>>(
        &self,
        bundle: &BundleId,
        fence: Fence,
        settle: impl Fn() -> F,
    ) -> Result<(), Error> {
        while let Some(settled) = self.unsettled(bundle, fence) {
            settled.get_or_try_init(&settle).await?;
        }
        Ok(())
    }

    fn unsettled(&self, bundle: &BundleId, fence: Fence) -> Option<Settled> {
        let mut doubts = self.0.lock();
        let (known, settled) = doubts.get(bundle).filter(|(known, _)| *known <= fence)?;
        if *known == fence && !settled.initialized() {
            return Some(Arc::clone(settled));
        }
        doubts.remove(bundle);
        None
    }
}
