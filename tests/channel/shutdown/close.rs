//! `close` flushes whatever happens to the handle, its report is accurate, and the closing broker
//! routes new keys to other brokers.

use crate::setup::*;
use deedbook::channel::HookTask;
use deedbook::clock::{Clock, ManualClock, Tick};
use deedbook::pending::Abandoned;
use deedbook::protocol::Config;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, Cluster, Cuts, Fence, HookError, KeyRange,
    Namespace, Route, Served,
};
use deedbook_test_support::TIMEOUT;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use tokio::runtime::Handle;

/// A handler whose `release` fails with the given error, or succeeds if that is `None`.
struct Flush(Option<&'static str>);

impl AsyncHandler for Flush {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }

    async fn release(&self, _: Served, _: Option<BrokerId>) -> Result<(), HookError> {
        self.0.map_or(Ok(()), |error| Err(error.into()))
    }
}

#[test]
fn close_continues_after_the_last_handle_is_dropped_and_frees_the_log() {
    let (dir, (spawned, hooks)) = (tempfile::tempdir().unwrap(), mpsc::channel());
    let spawn = move |hook: HookTask| spawned.send(hook).unwrap();
    let builder = Channel::join(Cluster::file(dir.path()).unwrap(), name("a"));
    let a = start(builder.async_handler(Flush(None), spawn));
    let placed = a.place(&whole());
    run_now(hooks.recv_timeout(LIMIT).unwrap());
    placed.wait_result().unwrap();

    let closed = a.close(LIMIT);
    drop(a);
    let release = hooks.recv_timeout(LIMIT).unwrap();
    assert_eq!(closed.get(), None);
    run_now(release);
    assert_eq!(closed.wait().unwrap().left, []);
    Cluster::file(dir.path()).unwrap();
}

#[test]
fn close_reports_a_failed_release_to_every_caller() {
    let builder = Channel::join(Cluster::memory(), name("a"));
    let a = start(builder.async_handler(Flush(Some("disk full")), run_now));
    a.place(&whole()).wait_result().unwrap();
    for _ in 0..2 {
        assert_eq!(a.close(LIMIT).wait().unwrap().left, [whole()]);
    }
}

/// A clock that panics on the thread that steps the protocol, once `is_broken` is set.
#[derive(Debug, Default)]
struct BreakingClock {
    time: ManualClock,
    is_broken: AtomicBool,
    was_read_by_driver: AtomicBool,
}

impl Clock for BreakingClock {
    fn now(&self) -> Tick {
        if std::thread::current().name() == Some("deedbook-driver") {
            assert!(!self.is_broken.load(Ordering::SeqCst), "no clock");
            self.was_read_by_driver.store(true, Ordering::SeqCst);
        }
        self.time.now()
    }
}

#[test]
fn close_of_a_poisoned_broker_is_abandoned() {
    let ((cluster, _), clock) = (manual_cluster(), Arc::new(BreakingClock::default()));
    let log = cluster.log().clone();
    let registry = cluster.registry().clone();
    let cluster = Cluster::on(log, registry, clock.clone());
    let a = start(Channel::join(cluster, name("a")));
    a.place(&whole()).wait_result().unwrap();

    // The standby thread steps the protocol until the driver thread has returned from `acquire`.
    clock.was_read_by_driver.store(false, Ordering::SeqCst);
    until(|| {
        catch_up(&a);
        clock.was_read_by_driver.load(Ordering::SeqCst)
    });

    clock.is_broken.store(true, Ordering::SeqCst);
    for _ in 0..2 {
        assert_eq!(a.close(LIMIT).wait(), Err(Abandoned));
    }
    assert!(a.status().poisoned);
}

struct OpensAtOnce;

impl AsyncHandler for OpensAtOnce {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_broker_routes_new_keys_to_another() -> Result<(), HookError> {
    let cluster = Cluster::memory();
    let mut config = Config::default();
    config.request_grace = TIMEOUT;
    config.bundles_on_demand = Some(2);
    let closing = Channel::join(cluster.clone(), "closing".parse()?)
        .config(config)
        .async_handler(OpensAtOnce, Handle::current())
        .start()?;
    closing.ready().await?;
    let existing = Namespace::new("shop/existing")?;
    let halves = Cuts::even(KeyRange::FULL, 2);
    closing.ensure_namespace(&existing, halves).result().await?;
    // This request keeps `close` from finishing.
    let Route::Here(request) = closing.route_key_within(&existing, 0, TIMEOUT).await else {
        panic!("the only broker must serve the key");
    };
    let staying = Channel::join(cluster, "staying".parse()?).start()?;
    staying.ready().await?;

    let report = closing.close(TIMEOUT);
    request.lost().await?;
    for namespace in [existing, Namespace::new("shop/on-demand")?] {
        let route = closing.route_key_within(&namespace, u32::MAX, TIMEOUT);
        let broker = staying.status().broker;
        assert_eq!(route.await, Route::Elsewhere { broker });
    }
    drop(request);
    Ok(report.await?.into_result()?)
}
