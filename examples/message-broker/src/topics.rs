//! What a broker does for the bundles that it owns: it opens them, and appends to their topics.

use super::Error;
use super::store::Store;
use deedbook::{AsyncHandler, BundleId, Fence, HookError, Served};
use std::sync::Arc;
use tokio::sync::{Mutex, broadcast};

/// The topics of one bundle. deedbook passes this to each request for one of them, and drops it
/// when the bundle has moved away.
///
/// A topic has one owner, so all its publishers and consumers meet in one process. That is why a
/// local lock is enough to order its messages, and why consumers need not poll the store.
pub(super) struct Topics {
    pub(super) store: Arc<Store>,
    append_lock: Mutex<()>,
    /// Announces the name of each topic that may have a new message.
    pub(super) appended: broadcast::Sender<String>,
}

/// The hooks that deedbook calls when ownership changes. There is no `release`, because nothing
/// needs flushing: a message is stored before it is acknowledged.
pub(super) struct Hooks {
    pub(super) store: Arc<Store>,
}

impl AsyncHandler for Hooks {
    type Value = Topics;

    const CACHES_WRITES: bool = false;

    async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<Topics, HookError> {
        // The previous owner may be paused in the middle of an append. Once the store knows our
        // higher fencing token, it rejects that write.
        self.store.claim(bundle, fence).await?;
        Ok(Topics {
            store: self.store.clone(),
            append_lock: Mutex::new(()),
            appended: broadcast::Sender::new(64),
        })
    }
}

/// Stores a message, wakes the consumers of its topic, and returns its offset.
pub(super) async fn append(
    bundle: Served<Topics>,
    topic: String,
    idempotency_key: Option<String>,
    body: String,
) -> Result<u64, Error> {
    // The load report counts messages and bytes too, here and for each delivery.
    bundle.record_traffic(1, body.len());

    // axum cancels a request when its client disconnects. A separate task ensures that this cannot
    // happen between storing the message and waking the consumers. The routing layer does not see
    // the CPU time of other tasks, so this one is measured here.
    let task = tokio::spawn(bundle.clone().measure_cpu(async move {
        let _guard = bundle.append_lock.lock().await;
        let key = idempotency_key.as_deref();
        let result = bundle.store.append(&bundle, &topic, key, &body).await;
        // Wake them after an error too: a commit whose answer was lost may have succeeded.
        let _ = bundle.appended.send(topic);
        result
    }));
    task.await?
}
