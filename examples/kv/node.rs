//! One node: a deedbook channel, and the bundles that it serves.

use super::storage::Shared;
use deedbook::channel::{AsyncHandler, Channel, Cluster, HookError, HookTask, Route};
use deedbook::ids::{BrokerId, BundleId, Fence, Namespace};
use deedbook::protocol::Config;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

/// Why a node did not increment a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// The node does not serve the key now, so the client must look up the owner.
    NotMine,
    /// Storage rejected the write, because a newer owner has claimed the key.
    Fenced,
}

/// What a node keeps of a bundle while it serves it: the count of each key. The lock is held for
/// one write at a time.
type Counts = Mutex<BTreeMap<u32, u64>>;

/// The hooks: a bundle is opened when it is acquired, and forgotten when it is released.
struct Bundles(Arc<dyn Shared>);

impl AsyncHandler for Bundles {
    type Value = Counts;

    async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<Counts, HookError> {
        Ok(Mutex::new(self.0.open(bundle.range(), fence)))
    }
}

/// Runs a hook by polling it once. This program needs no async runtime, because its hooks never
/// wait for another task.
fn run_now(mut hook: HookTask) {
    let _ = hook.as_mut().poll(&mut Context::from_waker(Waker::noop()));
}

#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) channel: Channel<Counts>,
    storage: Arc<dyn Shared>,
}

impl Node {
    pub(crate) fn start(
        name: BrokerId,
        cluster: impl Into<Cluster>,
        storage: Arc<dyn Shared>,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        // This node has nothing to flush, so a handover need not wait for requests in flight. The
        // fence stops their writes.
        let mut config = Config::default();
        config.request_grace = Duration::ZERO;
        let channel = Channel::join(cluster, name)
            .config(config)
            .async_handler(Bundles(Arc::clone(&storage)), run_now)
            .start()?;
        if !channel.wait_ready(Duration::from_secs(30)) {
            return Err("the node did not become ready".into());
        }
        Ok(Self { channel, storage })
    }

    /// Increments a key's counter if this node owns it, and returns the new count. `stall` is
    /// called between the ownership check and the write, where a real process could pause for any
    /// time.
    pub(crate) fn count(
        &self,
        namespace: &Namespace,
        key: u32,
        stall: impl FnOnce(&BundleId, Fence),
    ) -> Result<u64, Refused> {
        let Route::Here(bundle) = self.channel.route_key(namespace, key) else {
            return Err(Refused::NotMine);
        };
        let mut counts = bundle.lock();
        let count = counts.get(&key).copied().unwrap_or(0) + 1;
        stall(bundle.bundle(), bundle.fence());
        self.storage
            .write(key, count, bundle.fence())
            .map_err(|_| Refused::Fenced)?;
        counts.insert(key, count);
        Ok(count)
    }
}
