//! An application with a write-back cache: what its requests, its background work and its operators
//! see when bundles move or fail.

use crate::setup::*;
use deedbook::channel::{Health, Loss, NotServed};
use deedbook::protocol::Config;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, Cluster, Cuts, Fence, HookError, KeyRange, Route,
    Served,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

type Cache = Mutex<BTreeMap<u32, u64>>;

/// Loads in `acquire` and flushes in `release`.
#[derive(Clone, Default)]
struct Store(Arc<Cache>);

impl AsyncHandler for Store {
    type Value = Cache;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<Cache, HookError> {
        let mut data = self.0.lock().clone();
        data.retain(|key, _| bundle.range().contains(*key));
        Ok(Mutex::new(data))
    }

    async fn release(&self, cache: Served<Cache>, _: Option<BrokerId>) -> Result<(), HookError> {
        self.0.lock().extend(cache.lock().clone());
        Ok(())
    }
}

impl Store {
    fn broker(&self, cluster: &Cluster, broker: &str, request_grace: Duration) -> Channel<Cache> {
        let mut config = Config::default();
        config.request_grace = request_grace;
        let builder = Channel::join(cluster.clone(), name(broker)).config(config);
        start(builder.async_handler(self.clone(), run_now))
    }
}

#[test]
fn writes_survive_a_split_a_merge_and_an_immediate_close() {
    let store = Store::default();
    let a = store.broker(&manual_cluster().0, "a", LIMIT);
    let increment = || {
        for key in [0, u32::MAX] {
            *here(&a, key).lock().entry(key).or_default() += 1;
        }
    };
    let cuts = Cuts::even(KeyRange::FULL, 2).unwrap();
    let halves: Vec<_> = whole().children(&cuts).collect();
    increment();
    a.split(&whole(), cuts).wait_result().unwrap();
    increment();
    a.merge(&halves[0], &halves[1]).wait_result().unwrap();
    increment();
    a.close(Duration::ZERO).wait().unwrap();
    assert_eq!(*store.0.lock(), [(0, 3), (u32::MAX, 3)].into());
}

#[test]
fn request_in_flight_ends_before_the_flush() {
    let cluster = Cluster::memory();
    let store = Store::default();
    let a = store.broker(&cluster, "a", LIMIT);
    let request = here(&a, 7);
    let b = store.broker(&cluster, "b", LIMIT);
    let moved = a.transfer(&whole(), &name("b"));
    assert_eq!(request.lost().wait(), Ok(Loss::Ended));
    catch_up(&a);
    assert!(matches!(
        a.route_key(whole().namespace(), 7),
        Route::NotYet { .. }
    ));
    request.lock().insert(7, 42);
    drop(request);
    moved.wait_result().unwrap();
    assert_eq!(here(&b, 7).lock().get(&7), Some(&42));
}

#[test]
fn request_grace_expires_in_real_time() {
    let store = Store::default();
    let a = store.broker(&manual_cluster().0, "a", Duration::from_millis(1));
    let kept = here(&a, 7);
    kept.lock().insert(7, 42);
    a.unload(&whole()).wait_result().unwrap();
    assert_eq!(store.0.lock().get(&7), Some(&42));
    assert_eq!(kept.regained().get(), Some(Ok(false)));
}

#[test]
fn rejected_fence_causes_reassignment_with_a_higher_fence() {
    let ((cluster, clock), store) = (manual_cluster(), Store::default());
    let a = store.broker(&cluster, "a", LIMIT);
    let served = here(&a, 7);
    let fence = served.fence();
    let lost = served.lost();
    assert_eq!(lost.get(), None);
    served.fence_rejected();
    assert_eq!(lost.get(), Some(Ok(Loss::Ended)));
    assert!(matches!(
        a.route_key(whole().namespace(), 7),
        Route::NotYet { .. }
    ));
    drop(served);
    catch_up(&a);
    clock.advance(Config::default().retry_interval);
    assert!(here(&a, 7).fence() > fence);
}

/// Represents the task of a request, which lives as long as its waker.
struct Task;

impl Wake for Task {
    fn wake(self: Arc<Self>) {}
}

#[test]
fn dropped_loss_waits_do_not_leak_tasks() {
    let a = start(Channel::join(Cluster::memory(), name("a")));
    let served = here(&a, 7);
    let background = here(&a, 7).lost();
    let request = |_| {
        let task = Arc::new(Task);
        let waker = Waker::from(Arc::clone(&task));
        let polled = pin!(served.lost()).poll(&mut Context::from_waker(&waker));
        assert!(polled.is_pending());
        Arc::downgrade(&task)
    };
    let tasks: Vec<_> = (0..1000).map(request).collect();
    let kept = tasks.iter().filter(|task| task.strong_count() > 0).count();
    assert!(kept < 20, "{kept} tasks are kept");
    served.fence_rejected();
    assert_eq!(background.get(), Some(Ok(Loss::Ended)));
}

#[test]
fn status_shows_a_bundle_whose_release_is_slow() {
    let ((cluster, clock), store) = (manual_cluster(), Store::default());
    let a = store.broker(&cluster, "a", LIMIT);
    let request = here(&a, 7);
    let _b = store.broker(&cluster, "b", LIMIT);
    let moved = a.transfer(&whole(), &name("b"));
    request.lost().wait().unwrap();
    clock.advance(Duration::from_secs(5));
    let unserved = a.status().unserved.into_iter();
    let unserved: Vec<_> = unserved
        .map(|bundle| (bundle.broker, bundle.unserved_for))
        .collect();
    assert_eq!(unserved, [(name("a"), Duration::from_secs(5))]);
    drop(request);
    moved.wait_result().unwrap();
    assert_eq!(a.status().unserved, []);
}

struct Broken;

impl AsyncHandler for Broken {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Err("disk full".into())
    }
}

#[test]
fn requests_status_and_metrics_show_a_bundle_that_cannot_be_opened() {
    let (cluster, clock) = manual_cluster();
    let a = start(Channel::join(cluster.clone(), name("a")).async_handler(Broken, run_now));
    assert!(a.place(&whole()).wait_result().is_err());
    clock.advance(Duration::from_secs(5));
    catch_up(&a);

    let Route::NotYet { why, .. } = a.route_key(whole().namespace(), 7) else {
        panic!("nobody can serve it");
    };
    assert!(matches!(why, NotServed::Failing { error, .. } if error == "disk full"));
    let status = a.status();
    let [unserved] = &status.unserved[..] else {
        panic!("{status:?}")
    };
    assert_eq!(
        (&unserved.broker, unserved.unserved_for),
        (&name("a"), Duration::from_secs(5))
    );
    let gauges = |wanted: &str| {
        let samples = a.status().samples().into_iter();
        samples
            .filter(|sample| sample.metric.name == wanted)
            .map(|sample| sample.value)
            .collect::<Vec<_>>()
    };
    assert_eq!(gauges("deedbook_unserved_longest_seconds"), [5.0]);
    assert_eq!(gauges("deedbook_in_flight_bundles"), [1.0, 0.0, 0.0]);
    let health = Health::of_members(&cluster.loads().profiles(), &a.members());
    assert_eq!(
        health[&name("a")].unserved[0].error.as_deref(),
        Some("disk full")
    );

    let _b = start(Channel::join(cluster, name("b")));
    while !matches!(a.route_key(whole().namespace(), 7), Route::Elsewhere { .. }) {
        clock.advance(Duration::from_millis(10));
        catch_up(&a);
    }
    assert_eq!(gauges("deedbook_unserved_bundles"), [0.0]);
    assert_eq!(gauges("deedbook_in_flight_bundles"), [0.0; 3]);
}
