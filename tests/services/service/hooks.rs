//! Opens and releases bundles.

use crate::cluster::{Cluster, Instance};
use crate::shard::{self, Shard};
use crate::{Result, storage};
use deedbook::{AsyncHandler, BrokerId, BundleId, Fence, Origin, Served};
use deedbook_services::Random;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::sleep;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Hooks {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) instance: Arc<Instance>,
}

impl Hooks {
    /// Returns the size of a bundle, relative to the mean. A bundle has the same size in every run
    /// of a seed.
    fn size(&self, bundle: &BundleId) -> f64 {
        Random((self.cluster.scenario.seed << 32) | u64::from(bundle.range().lower())).skewed()
    }

    async fn load(&self, bundle: &BundleId, fraction: f64) -> Result<Shard> {
        if self.cluster.is_running.load(Relaxed) {
            let work = fraction * self.cluster.scenario.open_time * self.size(bundle);
            self.instance.storage.read(work).await?;
        }
        Ok(Shard::new(Arc::clone(&self.instance)))
    }
}

impl AsyncHandler for Hooks {
    type Value = Shard;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<Shard> {
        self.load(bundle, 1.0).await
    }

    async fn prepare(&self, bundle: &BundleId, _: &Origin) -> Result<Option<Shard>> {
        if !self.cluster.scenario.prepares {
            return Ok(None);
        }
        self.load(bundle, 1.0).await.map(Some)
    }

    /// Catches up on what was written during `prepare`.
    async fn activate(&self, _: Shard, bundle: &BundleId, _: Fence) -> Result<Shard> {
        self.load(bundle, 0.1).await
    }

    async fn release(&self, shard: Served<Shard>, _: Option<BrokerId>) -> Result {
        let Some(cache) = self.cluster.scenario.cache else {
            return Ok(());
        };
        if cache.closes {
            shard.close();
        }
        let work = cache.flush_time * self.size(shard.bundle());
        while self.cluster.is_running.load(Relaxed) && !self.instance.has_exited.load(Relaxed) {
            match shard::flush(&shard, work).await {
                Err(error) if cache.retries && !storage::is_fenced(&error) => {
                    sleep(RETRY_PAUSE).await;
                }
                result => return result,
            }
        }
        Ok(())
    }
}
