//! What a broker keeps for each bundle, and the ways to write to it.

use crate::Result;
use crate::cluster::Instance;
use deedbook::Served;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) struct Shard {
    pub(crate) instance: Arc<Instance>,
    /// One lock guards the flag and the writes, so that the last flush sees every accepted write.
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    writes: Vec<i64>,
    is_closed: bool,
}

impl Shard {
    pub(crate) fn new(instance: Arc<Instance>) -> Self {
        Self {
            instance,
            cache: Mutex::default(),
        }
    }

    pub(crate) fn cached(&self) -> Vec<i64> {
        self.cache.lock().writes.clone()
    }

    /// Reads from the database for `work` seconds, and then caches the write.
    pub(crate) async fn write_back(&self, write: i64, work: f64) -> Result {
        if work > 0.0 {
            self.instance.storage.read(work).await?;
        }
        let mut cache = self.cache.lock();
        if cache.is_closed {
            return Err("the cache is closed".into());
        }
        cache.writes.push(write);
        Ok(())
    }

    pub(crate) fn close(&self) {
        self.cache.lock().is_closed = true;
    }
}

pub(crate) async fn write_through(shard: &Served<Shard>, write: i64, work: f64) -> Result {
    shard
        .instance
        .storage
        .save(shard, work, || Ok(vec![write]))
        .await?;
    Ok(())
}

/// Saves the cached writes. Each stays in the cache until it is committed.
pub(crate) async fn flush(shard: &Served<Shard>, work: f64) -> Result {
    let writes = || {
        if shard.instance.has_exited.load(Relaxed) {
            return Err("the broker has exited".into());
        }
        Ok(shard.cached())
    };
    let saved = shard.instance.storage.save(shard, work, writes).await?;
    shard
        .cache
        .lock()
        .writes
        .retain(|write| !saved.contains(write));
    Ok(())
}
