//! Jobs, and brokers that serve only some namespaces.

use crate::setup::*;
use deedbook::balance::ByCount;
use deedbook::channel::{Builder, Ignore, NotServed, StartError};
use deedbook::clock::{Clock, ManualClock};
use deedbook::protocol::Config;
use deedbook::{BundleId, Channel, Cluster, Cuts, Fence, HookError, KeyRange, Namespace, Served};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, ready};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::runtime::Runtime;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// What the tasks of all workers have done.
#[derive(Default)]
struct Ledger {
    claimed: BTreeMap<BundleId, Fence>,
    running: BTreeMap<u32, (&'static str, BundleId, Fence)>,
    violations: Vec<String>,
}

/// A running task.
struct Running(Arc<Mutex<Ledger>>, u32);

impl Running {
    fn begin(shared: &Arc<Mutex<Ledger>>, pod: &'static str, index: u32, served: &Served) -> Self {
        let (mut ledger, bundle, fence) = (shared.lock(), served.bundle(), served.fence());
        if ledger.claimed.get(bundle) != Some(&fence) {
            ledger
                .violations
                .push(format!("{pod} runs {index} without a claim"));
        }
        if let Some((other, ..)) = ledger.running.insert(index, (pod, bundle.clone(), fence)) {
            ledger
                .violations
                .push(format!("{pod} runs {index} beside {other}"));
        }
        Self(Arc::clone(shared), index)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.lock().running.remove(&self.1);
    }
}

struct Shop {
    cluster: Cluster,
    clock: Arc<ManualClock>,
    runtime: Runtime,
    ledger: Arc<Mutex<Ledger>>,
}

impl Shop {
    fn new(session_ttl: Duration) -> Self {
        let ((cluster, clock), ledger) = (manual_cluster_with(session_ttl), Arc::default());
        Self {
            cluster,
            clock,
            runtime: runtime(),
            ledger,
        }
    }

    fn join(&self, pod: &str) -> Builder {
        let mut by_count = ByCount::default();
        by_count.schedule.interval = Duration::from_millis(10);
        by_count.schedule.roll_out_pause = Duration::ZERO;
        // The clock may run ahead of a busy machine.
        let mut config = Config::default();
        (config.hook_limit, config.in_flight_limit) = (YEAR, YEAR);
        Channel::join(self.cluster.clone(), name(pod))
            .config(config)
            .balance(by_count)
    }

    fn worker(&self, pod: &'static str, partitions: u32) -> Builder {
        let claims = Arc::clone(&self.ledger);
        let ledger = Arc::clone(&self.ledger);
        let claim = move |bundle, fence| {
            claims.lock().claimed.insert(bundle, fence);
            ready(Ok(()))
        };
        let task = move |index, served| {
            let running = Running::begin(&ledger, pod, index, &served);
            async move {
                let _kept = (running, served);
                pending().await
            }
        };
        let runtime = self.runtime.handle().clone();
        self.join(pod)
            .claim_with(claim)
            .run("shop/outbox", partitions, runtime, task)
    }

    /// Waits until the pods run these numbers of partitions, and no others run.
    #[track_caller]
    fn settle(&self, brokers: &[&Channel], expected: &[(&str, usize)]) {
        advance_until(&self.clock, brokers, || {
            let mut counts = BTreeMap::new();
            for (pod, ..) in self.ledger.lock().running.values() {
                *counts.entry(*pod).or_insert(0) += 1;
            }
            counts.into_iter().eq(expected.iter().copied())
        });
        assert_eq!(self.ledger.lock().violations, [""; 0]);
    }
}

#[test]
fn each_partition_runs_once_through_scale_out_a_crash_and_a_full_restart() {
    let shop = Shop::new(YEAR);
    let a = start(shop.worker("a", 4));
    shop.settle(&[&a], &[("a", 4)]);
    assert_eq!(a.status().idle_partitions, []);
    let b = start(shop.worker("b", 4));
    shop.settle(&[&a, &b], &[("a", 2), ("b", 2)]);

    let session = a.status().session.unwrap();
    drop(a);
    shop.settle(&[&b], &[("b", 2)]);
    shop.cluster.registry().close_session(session).unwrap();
    shop.settle(&[&b], &[("b", 4)]);
    assert_eq!(b.close(LIMIT).wait().unwrap().left, []);
    assert!(shop.ledger.lock().running.is_empty());
    let c = start(shop.worker("c", 4));
    shop.settle(&[&c], &[("c", 4)]);
}

#[test]
fn job_grows_in_a_rolling_deploy_and_its_partitions_keep_their_fences() {
    let shop = Shop::new(YEAR);
    let old = start(shop.worker("old", 2));
    shop.settle(&[&old], &[("old", 2)]);
    let before = shop.ledger.lock().running.clone();
    let new = start(shop.worker("new", 5));
    shop.settle(&[&old, &new], &[("new", 3), ("old", 2)]);
    assert_eq!(old.status().failed_hooks, []);
    old.close(LIMIT).wait().unwrap();
    shop.settle(&[&new], &[("new", 5)]);
    for (index, (_, bundle, fence)) in before {
        let (_, same, higher) = shop.ledger.lock().running[&index].clone();
        assert!(same == bundle && higher > fence);
    }
}

#[test]
fn task_is_cancelled_while_the_lease_is_in_doubt() {
    let shop = Shop::new(Duration::from_secs(20));
    let is_broken = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_broken);
    let check = move || match flag.load(Ordering::SeqCst) {
        true => Err("stuck".into()),
        false => Ok(()),
    };
    let a = start(shop.worker("a", 2).health_check(check));
    shop.settle(&[&a], &[("a", 2)]);
    is_broken.store(true, Ordering::SeqCst);
    shop.settle(&[&a], &[]);
    assert_eq!(a.status().idle_partitions.len(), 2);
    is_broken.store(false, Ordering::SeqCst);
    shop.settle(&[&a], &[("a", 2)]);
}

#[test]
fn successor_waits_for_a_task_that_blocks_its_thread() {
    let shop = Shop::new(YEAR);
    let blocked_runtime = runtime();
    let (calls, gates) = mpsc::channel();
    let block = move |_, _| {
        let (gate, opened) = mpsc::channel::<()>();
        calls.send(gate).unwrap();
        let _ = opened.recv();
        pending()
    };
    let a = start(
        shop.join("a")
            .run("shop/outbox", 1, blocked_runtime.handle().clone(), block),
    );
    let gate = gates.recv_timeout(LIMIT).unwrap();
    let b = start(shop.worker("b", 1));
    let moved = a.transfer(&a.owned()[0], &name("b"));
    until(|| !a.status().unserved.is_empty());
    catch_up(&a);
    catch_up(&b);
    assert!(moved.get().is_none() && b.owned().is_empty());
    drop(gate);
    shop.settle(&[&a, &b], &[("b", 1)]);
}

async fn fail(attempt: usize) -> Result<(), HookError> {
    match attempt {
        1 => Err("no such table".into()),
        2 => panic!("bad row"),
        3 => Ok(()),
        _ => pending().await,
    }
}

#[test]
fn failed_task_is_reported_and_restarted_with_backoff() {
    let ((cluster, clock), starts) = (manual_cluster(), Arc::new(Mutex::new(Vec::new())));
    let time = Arc::clone(&clock);
    let log = Arc::clone(&starts);
    let runtime = runtime();
    let task = move |_, _| {
        log.lock().push(time.now());
        fail(log.lock().len())
    };
    let builder = Channel::join(cluster, name("a"));
    let a = start(builder.run("shop/janitor", 1, runtime.handle().clone(), task));
    let reasons = ["no such table", "it panicked: bad row", "it returned"];
    for (seconds, reason) in [1, 2, 4].into_iter().zip(reasons) {
        let text =
            format!("partition 0 of job shop/janitor has failed and is being restarted: {reason}");
        until(|| a.status().problems == [text.as_str()]);
        assert_eq!(a.status().idle_partitions.len(), 1);
        let count = starts.lock().len();
        clock.advance(Duration::from_secs(seconds) - Duration::from_millis(1));
        catch_up(&a);
        assert_eq!(a.status().problems, [text]);
        clock.advance(Duration::from_millis(1));
        catch_up(&a);
        until(|| starts.lock().len() == count + 1);
    }
    assert_eq!(a.status().idle_partitions, []);
    // The attempt may still be waiting for its connection.
    assert_eq!(a.status().problems.len(), 1);
    clock.advance(Duration::from_secs(32));
    assert_eq!(a.status().problems, [""; 0]);
}

#[test]
fn partition_whose_task_keeps_failing_moves_to_another_worker() {
    let shop = Shop::new(YEAR);
    let fail = |_, _| ready(Err("wrong password".into()));
    let broken = start(shop.join("broken").run("shop/outbox", 1, run_now, fail));
    until(|| !broken.status().problems.is_empty());
    let healthy = start(shop.worker("healthy", 1));
    shop.settle(&[&broken, &healthy], &[("healthy", 1)]);
    assert_eq!(broken.status().problems, [""; 0]);
}

#[test]
fn panic_in_spawn_fails_the_task() {
    let shop = Shop::new(YEAR);
    let calls = AtomicUsize::new(0);
    // The first call runs the claim, the second one the task.
    let spawn = move |task| match calls.fetch_add(1, Ordering::SeqCst) {
        1 => panic!("no thread"),
        _ => run_now(task),
    };
    let a = start(
        shop.join("a")
            .run("shop/outbox", 1, spawn, |_, _| pending()),
    );
    until(|| {
        a.status()
            .problems
            .concat()
            .contains("its runtime dropped it")
    });
    assert!(!a.status().poisoned);
}

#[test]
fn second_claim_runs_after_the_first() {
    let (shop, (seen, claimed)) = (Shop::new(YEAR), mpsc::channel());
    let ledger = Arc::clone(&shop.ledger);
    let second = move |bundle, _| {
        let _ = seen.send(ledger.lock().claimed.contains_key(&bundle));
        ready(Ok(()))
    };
    let _a = start(shop.worker("a", 1).claim_with(second));
    assert_eq!(claimed.recv_timeout(LIMIT), Ok(true));
}

#[test]
fn wanted_bundle_that_no_live_broker_serves_is_reported() {
    let shop = Shop::new(YEAR);
    let worker = start(shop.worker("worker", 1));
    let a = start(shop.join("a"));
    a.place(&whole()).wait_result().unwrap();
    a.close(LIMIT).wait().unwrap();
    let problem = format!("no live broker serves the namespace of {}", whole());
    advance_until(&shop.clock, &[&worker], || {
        worker.status().problems == [problem.as_str()]
    });
    let mut samples = worker.status().samples();
    samples.retain(|sample| sample.metric.name == "deedbook_unassignable_bundles");
    assert_eq!(samples[0].value, 1.0);
    let found = worker.find_owner(whole().namespace(), 7, Duration::ZERO);
    assert_eq!(found.wait_result().unwrap_err(), NotServed::NoBroker);
}

#[test]
fn services_that_share_a_cluster_get_only_their_own_bundles() {
    let shop = Shop::new(YEAR);
    let rooms = Namespace::new("game/rooms").unwrap();
    let game = start(shop.join("game").handler(Ignore));
    let worker = start(shop.worker("worker", 8));
    game.ensure_namespace(&rooms, Cuts::even(KeyRange::FULL, 4))
        .wait_result()
        .unwrap();
    game.place_namespace(&rooms).wait().unwrap();
    shop.settle(&[&game, &worker], &[("worker", 8)]);
    assert_eq!(game.served().len(), 4);
    assert!(
        game.transfer(&game.owned()[0], &name("worker"))
            .wait_result()
            .is_err()
    );

    let both = start(shop.worker("both", 8).handler(Ignore).serves([rooms]));
    let brokers = [&game, &worker, &both];
    let counts = || brokers.map(|broker| broker.owned().len());
    advance_until(&shop.clock, &brokers, || counts() == [4, 4, 4]);
    game.close(LIMIT).wait().unwrap();
    advance_until(&shop.clock, &[&worker, &both], || both.served().len() == 4);
    let failed: BTreeSet<_> = brokers
        .iter()
        .map(|broker| broker.status().failed_hooks.len())
        .collect();
    assert_eq!(failed, [0].into());
    assert!(both.place(&whole()).wait_result().is_err());
}

#[test]
fn invalid_jobs_are_refused_at_start() {
    let shop = Shop::new(YEAR);
    let job = |name, count| shop.join("a").run(name, count, run_now, |_, _| pending());
    let guest = Channel::guest(shop.cluster.clone(), name("a"));
    let builders = [
        ("run", job("outbox", 1)),
        ("run", job("shop/outbox", 0)),
        ("run", job("shop/outbox", 1025)),
        (
            "run",
            job("shop/outbox", 1).run("shop/outbox", 2, run_now, |_, _| pending()),
        ),
        (
            "run",
            guest.run("shop/outbox", 1, run_now, |_, _| pending()),
        ),
        ("serves", job("shop/outbox", 1).handler(Ignore)),
    ];
    for (method, builder) in builders {
        let error = builder.start().unwrap_err();
        assert!(
            matches!(error, StartError::Config { field, .. } if field == method),
            "{error}"
        );
    }
}
