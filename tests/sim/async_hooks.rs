//! Async hooks and jobs in the simulated cluster.

use crate::cases::selected;
use deedbook::channel::{AsyncHandler, HookError};
use deedbook::ids::{BrokerId, BundleId, Fence, KeyRange};
use deedbook::protocol::{Action, Request};
use deedbook::testing::{Builder, Faults, SimulatedCluster};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(300);

/// Async hooks that report which bundles they open.
struct Opening(Sender<BundleId>);

impl AsyncHandler for Opening {
    type Value = ();

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<(), HookError> {
        self.0.send(bundle.clone())?;
        Ok(())
    }
}

#[test]
fn async_hooks_run_in_virtual_time() {
    let a = BrokerId::new("a").unwrap();
    let whole = BundleId::new("acme/orders".parse().unwrap(), KeyRange::FULL);
    let (sender, opened) = mpsc::channel();
    let builder = SimulatedCluster::builder(3);
    let builder = builder.handled_async_by(a.clone(), move || Opening(sender.clone()));
    let mut cluster = builder.build().unwrap();
    assert!(cluster.advance_until_ready(LIMIT).unwrap());
    let create = Request::CreateNamespace {
        namespace: whole.namespace().clone(),
        cuts: None,
        expected: None,
    };
    cluster.command(&a, create).unwrap().unwrap();
    let action = Action::Assign { destination: None };
    let assign = Request::Bundle {
        bundle: whole.clone(),
        expected: None,
        action,
    };
    cluster.command(&a, assign).unwrap().unwrap();
    assert_eq!(opened.try_iter().collect::<Vec<_>>(), [whole]);
}

/// The storage of a job, which checks fences.
#[derive(Default)]
struct Outbox {
    claimed: BTreeMap<BundleId, Fence>,
    /// The worker that has last written to each partition.
    writers: BTreeMap<u32, &'static str>,
    stale_writes: u32,
}

fn name(name: &str) -> BrokerId {
    name.parse().unwrap()
}

/// Adds a worker whose tasks write all the time.
fn worker(
    builder: Builder,
    pod: &'static str,
    partitions: u32,
    outbox: &Arc<Mutex<Outbox>>,
) -> Builder {
    let outbox = Arc::clone(outbox);
    builder.configured_by(name(pod), move |builder, runtime| {
        let claims = Arc::clone(&outbox);
        let outbox = Arc::clone(&outbox);
        let claim = move |bundle, fence: Fence| {
            let claimed = &mut claims.lock().claimed;
            let highest = claimed.entry(bundle).or_insert(fence);
            *highest = fence.max(*highest);
            ready(Ok(()))
        };
        let task = move |index, served: deedbook::Served| {
            let outbox = Arc::clone(&outbox);
            std::future::poll_fn(move |context| {
                let mut outbox = outbox.lock();
                outbox.stale_writes += u32::from(outbox.claimed[served.bundle()] != served.fence());
                outbox.writers.insert(index, pod);
                context.waker().wake_by_ref();
                std::task::Poll::Pending
            })
        };
        builder
            .claim_with(claim)
            .run("shop/outbox", partitions, runtime, task)
    })
}

/// Advances by a minute, and returns who writes to the partitions then.
fn writers(cluster: &mut SimulatedCluster, outbox: &Mutex<Outbox>) -> Vec<&'static str> {
    cluster.advance(Duration::from_secs(60)).unwrap();
    outbox.lock().writers.clear();
    cluster.advance(Duration::from_secs(1)).unwrap();
    assert_eq!(outbox.lock().stale_writes, 0);
    outbox.lock().writers.values().copied().collect()
}

#[test]
fn jobs_run_through_a_pause_a_rescale_a_crash_and_a_full_restart() {
    let outbox = Arc::default();
    let builder = SimulatedCluster::builder(5).rules(2).broker(name("game"));
    let builder = worker(worker(builder, "old", 2, &outbox), "new", 3, &outbox);
    let mut cluster = builder.build().unwrap();
    cluster.crash(&name("new"));
    assert_eq!(writers(&mut cluster, &outbox), ["old"; 2]);
    cluster.add_broker(&name("new"));
    assert_eq!(writers(&mut cluster, &outbox), ["old", "old", "new"]);
    cluster.pause(&name("old"), Duration::from_secs(40));
    assert_eq!(writers(&mut cluster, &outbox), ["new"; 3]);
    cluster.crash(&name("new"));
    assert_eq!(writers(&mut cluster, &outbox), ["old"; 2]);
    // Nothing runs the third partition, which is not a fault of the cluster.
    cluster.quiesce().unwrap();
    cluster.close(&name("old"), Duration::from_secs(10));
    cluster.crash(&name("game"));
    assert_eq!(writers(&mut cluster, &outbox), [""; 0]);
    assert_eq!(cluster.close_report(&name("old")).unwrap().left, []);
    cluster.add_broker(&name("new"));
    assert_eq!(writers(&mut cluster, &outbox), ["new"; 3]);
}

#[test]
fn jobs_run_again_after_random_faults() {
    for seed in selected(1..=3) {
        let outbox = Arc::default();
        let builder = SimulatedCluster::builder(seed)
            .rules(2)
            .faults(Faults::default());
        let workers = ["a", "b", "c"].into_iter();
        let builder = workers.fold(builder, |builder, pod| worker(builder, pod, 4, &outbox));
        let mut cluster = builder.build().unwrap();
        cluster.advance(Duration::from_secs(120)).unwrap();
        cluster.quiesce().unwrap();
        // A session that ends early leaves a zombie, whose writes only the fence stops.
        outbox.lock().stale_writes = 0;
        assert_eq!(writers(&mut cluster, &outbox).len(), 4, "seed {seed}");
    }
}

#[test]
fn failed_tasks_and_hung_claims_are_retried_in_virtual_time() {
    let (sender, starts) = mpsc::channel();
    let builder = SimulatedCluster::builder(1).rules(2);
    let builder = builder.configured_by(name("a"), move |builder, runtime| {
        let sender = sender.clone();
        let is_first = Mutex::new(true);
        let claim = move |_, _| {
            let hangs = std::mem::take(&mut *is_first.lock());
            async move { if hangs { pending().await } else { Ok(()) } }
        };
        let task = move |_, _| ready(sender.send(()).map_err(Into::into));
        builder
            .claim_with(claim)
            .run("shop/janitor", 1, runtime, task)
    });
    let mut cluster = builder.build().unwrap();
    let mut next_start = || {
        assert!(
            cluster
                .advance_until(LIMIT, |_| starts.try_recv().is_ok())
                .unwrap()
        );
        cluster.now()
    };
    let times = [(); 4].map(|()| next_start());
    let gaps = times
        .windows(2)
        .map(|pair| pair[1].since(pair[0]).as_secs_f64().round());
    assert_eq!(Vec::from_iter(gaps), [1.0, 2.0, 4.0]);
}
