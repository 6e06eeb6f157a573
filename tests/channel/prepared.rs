//! What an async hook prepares reaches the requests, or is dropped.

use crate::runtimes::RUNTIME_KINDS;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, Cluster, CommandError, Fence, HookError, KeyRange,
    Origin, Route,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Handle;
use tokio::task::yield_now;

/// Its value lists the hooks that produced it. A preparation holds a clone of `is_warm` while it
/// runs.
struct Warming {
    is_warm: Arc<AtomicBool>,
}

impl AsyncHandler for Warming {
    type Value = Vec<&'static str>;

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<Self::Value, HookError> {
        Ok(vec!["acquire"])
    }

    async fn prepare(&self, _: &BundleId, _: &Origin) -> Result<Option<Self::Value>, HookError> {
        let is_warm = Arc::clone(&self.is_warm);
        if !is_warm.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
        Ok(Some(vec!["prepare"]))
    }

    async fn activate(
        &self,
        mut value: Self::Value,
        _: &BundleId,
        _: Fence,
    ) -> Result<Self::Value, HookError> {
        value.push("activate");
        Ok(value)
    }
}

#[test]
fn preparation_is_activated_unless_cancelled() {
    for kind in RUNTIME_KINDS {
        kind.run(|| async {
            let cluster = Cluster::memory();
            let is_warm = Arc::<AtomicBool>::default();
            let first = BrokerId::new("a")?;
            let second = BrokerId::new("b")?;
            let a = Channel::join(cluster.clone(), first.clone()).start()?;
            let hooks = Warming {
                is_warm: Arc::clone(&is_warm),
            };
            let b = Channel::join(cluster, second.clone())
                .async_handler(hooks, Handle::current())
                .start()?;
            a.ready().await?;
            b.ready().await?;
            let bundle = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
            b.create_namespace(bundle.namespace(), None).await??;
            b.on(&bundle).assign(first.clone()).await??;

            let moved = b.transfer(&bundle, &second);
            while Arc::strong_count(&is_warm) == 2 {
                yield_now().await;
            }
            assert_eq!((b.status().preparing, b.status().rules_version), (1, 2));
            b.transfer(&bundle, &first).await??;
            assert!(matches!(moved.await?, Err(CommandError::Superseded { .. })));
            while Arc::strong_count(&is_warm) > 2 {
                yield_now().await;
            }

            is_warm.store(true, Ordering::SeqCst);
            b.transfer(&bundle, &second).await??;
            let Route::Here(served) = b.route_key(bundle.namespace(), 0) else {
                return Err("the transfer is complete".into());
            };
            assert_eq!(*served, ["prepare", "activate"]);
            assert_eq!(b.status().failed_hooks, []);
            Ok(())
        });
    }
}
