//! Async hooks on both tokio runtimes: they run concurrently, their values reach requests, and
//! their failures are reported.

use crate::runtimes::{Kind, RUNTIME_KINDS};
use deedbook::channel::{AsyncHandler, FailedHook, HookError, HookTask, Served};
use deedbook::ids::{BrokerId, BundleId, Cuts, Fence, KeyRange, Topic};
use deedbook::{Channel, Cluster, CommandError, Origin, Route};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::yield_now;

/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(30);

fn topic(name: &str) -> Topic {
    format!("persistent://acme/orders/{name}").parse().unwrap()
}

/// All bundles of the cluster.
fn bundles<T>(broker: &Channel<T>) -> Vec<BundleId> {
    broker.read(|table| table.rows().map(|(bundle, _)| bundle.clone()).collect())
}

/// The value of a bundle. Counts its live instances.
struct Shard {
    range: KeyRange,
    live_count: Arc<AtomicUsize>,
}

impl Drop for Shard {
    fn drop(&mut self) {
        self.live_count.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A handler whose `acquire` calls do not end before all bundles are being opened.
struct ConcurrentHooks {
    live_count: Arc<AtomicUsize>,
    count: usize,
}

impl AsyncHandler for ConcurrentHooks {
    type Value = Shard;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<Shard, HookError> {
        self.live_count.fetch_add(1, Ordering::SeqCst);
        while self.live_count.load(Ordering::SeqCst) < self.count {
            tokio::task::yield_now().await;
        }
        Ok(Shard {
            range: bundle.range(),
            live_count: Arc::clone(&self.live_count),
        })
    }
}

#[test]
fn route_returns_the_value_from_acquire() {
    for kind in RUNTIME_KINDS {
        kind.run(|| async {
            let live_count = Arc::default();
            let hooks = ConcurrentHooks {
                live_count: Arc::clone(&live_count),
                count: 3,
            };
            let broker = Channel::join(Cluster::memory(), BrokerId::new("a")?)
                .async_handler(hooks, Handle::current())
                .start()?;
            broker.ready().await?;
            let namespace = topic("eu").namespace().clone();
            let three = Cuts::even(KeyRange::FULL, 3);
            broker.create_namespace(&namespace, three).await??;
            let placed: Vec<_> = bundles(&broker)
                .iter()
                .map(|bundle| broker.place(bundle))
                .collect();
            for placed in placed {
                placed.await??;
            }
            for bundle in bundles(&broker) {
                let key = bundle.range().lower();
                let route = broker.route_key_within(&namespace, key, LIMIT).await;
                assert!(matches!(route, Route::Here(_)), "{route:?}");
            }

            let requested = topic("eu");
            let Route::Here(shard) = broker.route_within(&requested, LIMIT).await else {
                return Err("there is only one broker".into());
            };
            assert!(shard.range.contains(requested.key()));
            assert_eq!(shard.bundle().range(), shard.range);
            assert!(matches!(broker.route(&requested), Route::Here(again) if again == shard));
            assert_eq!(broker.served().len(), 3);

            // A request in flight keeps the value, and nothing else does.
            broker.unload(shard.bundle()).await??;
            assert_eq!(live_count.load(Ordering::SeqCst), 3);
            drop(shard);
            assert_eq!(live_count.load(Ordering::SeqCst), 2);
            broker.close(LIMIT).await?;
            assert_eq!(live_count.load(Ordering::SeqCst), 0);
            Ok(())
        });
    }
}

/// A handler whose `acquire` fails in a different way for each half of the namespace.
struct Failing;

#[derive(Debug, thiserror::Error)]
#[error("cannot open the shard")]
struct CannotOpen(#[from] std::num::ParseIntError);

impl AsyncHandler for Failing {
    type Value = ();

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<(), HookError> {
        tokio::task::yield_now().await;
        if bundle.range().lower() > 0 {
            panic!("the shard is gone");
        }
        "seven".parse::<u8>().map_err(CannotOpen)?;
        Ok(())
    }
}

/// Places both halves of a namespace, and returns the reasons why `acquire` failed.
async fn failure_reasons(broker: &Channel<()>) -> Result<Vec<String>, HookError> {
    broker.ready().await?;
    let halves = Cuts::even(KeyRange::FULL, 2);
    let namespace = topic("eu").namespace().clone();
    broker.create_namespace(&namespace, halves).await??;
    for bundle in bundles(broker) {
        let _ = broker.place(&bundle).await?;
    }
    loop {
        let failed = broker.status().failed_hooks;
        let failed = failed.iter().map(|hook| {
            let FailedHook {
                kind,
                bundle,
                reason,
                ..
            } = hook;
            format!("{kind} {bundle}: {reason}")
        });
        let failure_reasons: BTreeSet<String> = failed.collect();
        if failure_reasons.len() == 2 {
            return Ok(failure_reasons.into_iter().collect());
        }
        tokio::task::yield_now().await;
    }
}

#[test]
fn failed_hook_reports_its_reason() {
    Kind::CurrentThread.run(|| async {
        let runtime = Handle::current();
        // Any function that spawns a task will do.
        let spawn = move |hook: HookTask| drop(runtime.spawn(hook));
        let broker = Channel::join(Cluster::memory(), BrokerId::new("a")?)
            .async_handler(Failing, spawn)
            .start()?;
        let expected = [
            "acquire acme/orders/0x00000000_0x80000000: cannot open the shard: invalid digit found \
             in string",
            "acquire acme/orders/0x80000000_0xffffffff: it panicked: the shard is gone",
        ];
        assert_eq!(failure_reasons(&broker).await?, expected);
        Ok(())
    });
}

/// Sends each release to the test, with its fencing token.
struct ReleaseRecorder(tokio::sync::mpsc::UnboundedSender<(Fence, Option<BrokerId>)>);

impl AsyncHandler for ReleaseRecorder {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }

    async fn release(&self, served: Served<()>, to: Option<BrokerId>) -> Result<(), HookError> {
        self.0.send((served.fence(), to))?;
        Ok(())
    }
}

#[test]
fn release_receives_the_value_and_the_destination() {
    Kind::CurrentThread.run(|| async {
        let cluster = Cluster::memory();
        let (sender, mut released) = tokio::sync::mpsc::unbounded_channel();
        let a = Channel::join(cluster.clone(), BrokerId::new("a")?)
            .async_handler(ReleaseRecorder(sender), Handle::current())
            .start()?;
        let b = Channel::join(cluster, BrokerId::new("b")?).start()?;
        a.ready().await?;
        b.ready().await?;
        let whole = BundleId::new(topic("eu").namespace().clone(), KeyRange::FULL);
        a.create_namespace(whole.namespace(), None).await??;
        let assigned = a.on(&whole).assign(BrokerId::new("a")?).await??;
        a.transfer(&whole, &BrokerId::new("b")?).await??;
        let release = released.recv().await;
        assert_eq!(
            release,
            assigned
                .fence
                .map(|fence| (fence, Some(BrokerId::new("b").unwrap())))
        );
        Ok(())
    });
}

/// A handler whose value lists the hooks that produced it. A preparation holds a clone of `is_warm`
/// while it runs.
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
