//! A `release` gets the time that it needs, and one that does not finish is reported.

use crate::setup::*;
use deedbook::channel::HookTask;
use deedbook::clock::{Clock, ManualClock};
use deedbook::log::file::FileLogBuilder;
use deedbook::protocol::Config;
use deedbook::storage::MemoryStorage;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, Cluster, Completion, Fence, HookError, KeyRange,
    OwnershipHandler, Served,
};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, mpsc};
use std::task::{Context, Waker};
use std::time::Duration;

const TTL: Duration = Duration::from_secs(60);

/// Lets the test finish each `release`.
struct SlowFlush(mpsc::Sender<Completion>);

impl OwnershipHandler for SlowFlush {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        let _ = self.0.send(done);
    }
}

/// Broker `a` serves the only bundle, and `b` could take it.
struct Pair {
    a: Channel,
    b: Channel,
    clock: Arc<ManualClock>,
    /// How many of the next health checks of `a` fail.
    failing_checks: Arc<AtomicU32>,
    releases: mpsc::Receiver<Completion>,
}

impl Pair {
    fn start() -> Self {
        let (cluster, clock) = manual_cluster_with(TTL);
        let (sender, releases) = mpsc::channel();
        let failing_checks = Arc::new(AtomicU32::new(0));
        let left = Arc::clone(&failing_checks);
        let check = move || match left.fetch_update(SeqCst, SeqCst, |left| left.checked_sub(1)) {
            Ok(_) => Err("out of memory".into()),
            Err(_) => Ok(()),
        };
        let mut config = Config::default();
        config.hook_limit = 2 * TTL;
        config.hooks_max = 1;
        let builder = Channel::join(cluster.clone(), name("a")).config(config);
        let a = start(builder.handler(SlowFlush(sender)).health_check(check));
        a.place(&whole()).wait_result().unwrap();
        let b = start(Channel::join(cluster, name("b")));
        Self {
            a,
            b,
            clock,
            failing_checks,
            releases,
        }
    }

    fn advance_until(&self, holds: impl FnMut() -> bool) {
        advance_until(&self.clock, &[&self.a, &self.b], holds);
    }

    fn advance(&self, time: Duration) {
        let end = self.clock.now().after(time);
        self.advance_until(|| self.clock.now() >= end);
    }

    /// Makes `a` unhealthy for good, and returns its running `release`.
    fn fail_until_release(&self) -> Completion {
        self.failing_checks.store(u32::MAX, SeqCst);
        self.advance_until(|| self.a.served().is_empty());
        self.releases.recv_timeout(LIMIT).unwrap()
    }
}

#[test]
fn unhealthy_broker_keeps_its_lease_until_it_has_flushed() {
    let pair = Pair::start();
    let flush = pair.fail_until_release();
    pair.advance(TTL * 5 / 4);
    assert!(pair.b.served().is_empty());

    flush.done();
    pair.advance_until(|| pair.b.served().len() == 1);
    assert_eq!(pair.a.close(LIMIT).wait().unwrap().left, []);
}

#[test]
fn close_lists_a_release_that_failed_after_the_broker_had_to_leave() {
    let pair = Pair::start();
    let flush = pair.fail_until_release();
    pair.advance_until(|| pair.b.served().len() == 1);
    flush.fail("stale fencing token");
    assert_eq!(pair.a.close(LIMIT).wait().unwrap().left, [whole()]);
}

#[test]
fn two_failed_health_checks_interrupt_nothing() {
    let pair = Pair::start();
    let lost = here(&pair.a, 7).lost();
    pair.failing_checks.store(2, SeqCst);
    pair.advance(TTL * 3 / 2);
    assert_eq!(pair.failing_checks.load(SeqCst), 0);
    assert_eq!(lost.get(), None);
}

struct EndlessFlush;

impl AsyncHandler for EndlessFlush {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }

    async fn release(&self, _: Served, _: Option<BrokerId>) -> Result<(), HookError> {
        std::future::pending().await
    }
}

#[test]
fn overdue_release_runs_until_its_bundle_returns() {
    let (cluster, clock) = manual_cluster();
    let (spawned, hooks) = mpsc::channel();
    let spawn = move |hook: HookTask| spawned.send(hook).unwrap();
    let a = start(Channel::join(cluster, name("a")).async_handler(EndlessFlush, spawn));
    let placed = a.place(&whole());
    run_now(hooks.recv_timeout(LIMIT).unwrap());
    placed.wait_result().unwrap();

    let unloaded = a.on(&whole()).within(10 * TTL).unload();
    let mut release = hooks.recv_timeout(LIMIT).unwrap();
    advance_until(&clock, &[&a], || unloaded.get().is_some());
    let mut context = Context::from_waker(Waker::noop());
    assert!(release.as_mut().poll(&mut context).is_pending());

    let placed = a.place(&whole());
    until(|| release.as_mut().poll(&mut context).is_ready());
    run_now(hooks.recv_timeout(LIMIT).unwrap());
    placed.wait_result().unwrap();
}

#[test]
fn full_disk_is_a_problem_until_the_log_accepts_entries_again() {
    let disk = Arc::new(MemoryStorage::new());
    let log = FileLogBuilder::on(disk.clone())
        .first_segment_bytes(4096)
        .segment_bytes(4096);
    let clock = Arc::new(ManualClock::default());
    let cluster = Cluster::embedded(Arc::new(log.open().unwrap()), clock, TTL);
    let a = start(Channel::join(cluster, name("a")));
    let create = |index: u32| {
        let namespace = format!("acme/n{index}").parse().unwrap();
        a.create_namespace(&namespace, None).wait_result()
    };

    // The entries of a new leader are small. One that still fits would clear the problem.
    until(|| a.status().rules_version == 2);
    disk.set_capacity(Some(0));
    let refused = (0..10_000).find(|index| create(*index).is_err()).unwrap();
    let problems = a.status().problems;
    assert!(problems.concat().contains("no space left"), "{problems:?}");

    disk.set_capacity(None);
    until(|| create(refused).is_ok());
    assert_eq!(a.status().problems, [""; 0]);
}

#[test]
fn close_lists_a_failed_release_that_had_to_wait_for_a_slot() {
    let pair = Pair::start();
    let other = BundleId::new("acme/users".parse().unwrap(), KeyRange::FULL);
    let created = pair.a.create_namespace(other.namespace(), None);
    created.wait_result().unwrap();
    pair.a.on(&other).assign(name("a")).wait_result().unwrap();

    let first = pair.fail_until_release();
    pair.advance_until(|| {
        first.progress();
        pair.b.served().len() == 2
    });
    first.fail("stale fencing token");
    let second = pair.releases.recv_timeout(LIMIT).unwrap();
    second.fail("stale fencing token");
    assert_eq!(pair.a.close(LIMIT).wait().unwrap().left, [whole(), other]);
}

#[test]
fn overdue_release_of_an_unhealthy_broker_is_not_cancelled() {
    let (cluster, clock) = manual_cluster_with(TTL);
    let (spawned, hooks) = mpsc::channel();
    let spawn = move |hook: HookTask| spawned.send(hook).unwrap();
    let is_broken = Arc::new(AtomicBool::new(false));
    let fails = Arc::clone(&is_broken);
    let check = move || match fails.load(SeqCst) {
        true => Err("out of memory".into()),
        false => Ok(()),
    };
    let mut config = Config::default();
    config.hook_limit = TTL / 4;
    let builder = Channel::join(cluster, name("a")).config(config);
    let a = start(
        builder
            .async_handler(EndlessFlush, spawn)
            .health_check(check),
    );
    let placed = a.place(&whole());
    run_now(hooks.recv_timeout(LIMIT).unwrap());
    placed.wait_result().unwrap();

    is_broken.store(true, SeqCst);
    advance_until(&clock, &[&a], || a.served().is_empty());
    let mut release = hooks.recv_timeout(LIMIT).unwrap();
    advance_until(&clock, &[&a], || a.status().session.is_none());
    catch_up(&a);
    let mut context = Context::from_waker(Waker::noop());
    assert!(release.as_mut().poll(&mut context).is_pending());
}
