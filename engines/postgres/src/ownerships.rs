//! What this process knows about its ownerships and the server may not: which claims were
//! acknowledged, and which commits have an unknown outcome.

use crate::error::Error;
use deedbook::{BundleId, Fence};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// Set once the commits that were in doubt at its creation are settled.
type Doubt = Arc<OnceCell<()>>;

/// Guards the newest ownership of each bundle. Its claim has settled the older ones.
#[derive(Debug, Default)]
pub(crate) struct Ownerships(Mutex<BTreeMap<BundleId, (Fence, Option<Doubt>)>>);

impl Ownerships {
    /// Whether this fence or a higher one has claimed the bundle.
    pub(crate) fn has_claimed(&self, bundle: &BundleId, fence: Fence) -> bool {
        let newest = self.0.lock().get(bundle).map(|(known, _)| *known);
        newest >= Some(fence)
    }

    pub(crate) fn note_claim(&self, bundle: &BundleId, fence: Fence) {
        let mut all = self.0.lock();
        if all.get(bundle).is_none_or(|(known, _)| *known < fence) {
            all.insert(bundle.clone(), (fence, None));
        }
    }

    pub(crate) fn note_doubt(&self, bundle: &BundleId, fence: Fence) {
        let mut all = self.0.lock();
        if all.get(bundle).is_none_or(|(known, _)| *known <= fence) {
            all.insert(bundle.clone(), (fence, Some(Doubt::default())));
        }
    }

    /// Returns when the ownership has no commit in doubt. Concurrent callers share one `settle`.
    pub(crate) async fn resolve<F: Future<Output = Result<(), Error>>>(
        &self,
        bundle: &BundleId,
        fence: Fence,
        settle: impl Fn() -> F,
    ) -> Result<(), Error> {
        while let Some(doubt) = self.unsettled(bundle, fence) {
            doubt.get_or_try_init(&settle).await?;
        }
        Ok(())
    }

    fn unsettled(&self, bundle: &BundleId, fence: Fence) -> Option<Doubt> {
        let (known, doubt) = self.0.lock().get(bundle).cloned()?;
        doubt.filter(|doubt| known == fence && !doubt.initialized())
    }
}
