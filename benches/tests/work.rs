//! An event costs what it touches, whatever else the cluster holds.
//!
//! These tests count calls and allocated bytes, which do not depend on the machine. The clock stands
//! still, so that no periodic work is counted.
#![cfg(test)]

use deedbook::balance::{ByCount, Schedule, Switch};
use deedbook::channel::Builder;
use deedbook::clock::ManualClock;
use deedbook::ids::LogId;
use deedbook::log::MemoryLog;
use deedbook::planner::Placement;
use deedbook::{
    BrokerId, BundleId, Channel, Cluster, Completion, Cuts, Fence, Namespace, OwnershipHandler,
};
use parking_lot::{Mutex, MutexGuard};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use std::alloc::System;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const TIMEOUT: Duration = Duration::from_secs(120);

fn allocated_bytes() -> usize {
    ALLOCATOR.stats().bytes_allocated
}

struct Scene {
    clock: Arc<ManualClock>,
    cluster: Cluster,
    /// All tests of a process share the allocator's counter.
    _alone: MutexGuard<'static, ()>,
}

impl Scene {
    fn new() -> Self {
        static ALONE: Mutex<()> = Mutex::new(());
        let _alone = ALONE.lock();
        let clock = Arc::new(ManualClock::default());
        let log = Arc::new(MemoryLog::new(LogId::new(1), clock.clone()));
        let cluster = Cluster::embedded(log, clock.clone(), Duration::from_secs(3600));
        Self {
            clock,
            cluster,
            _alone,
        }
    }

    fn start(&self, name: &str, configure: impl FnOnce(Builder) -> Builder) -> Channel {
        let builder = Channel::join(self.cluster.clone(), name.parse().unwrap());
        let channel = configure(builder).start().unwrap();
        assert!(channel.wait_ready(TIMEOUT));
        // Only an active leader can finish this, so the first broker leads from here on.
        create_and_delete(&channel, 1);
        channel
    }
}

/// Creates a namespace, and assigns its bundles to a broker, whether or not that can open them.
fn create_at(channel: &Channel, namespace: &str, count: u32, broker: &str) {
    let namespace = Namespace::new(namespace).unwrap();
    let created = channel.ensure_namespace(&namespace, Cuts::bundles(count));
    created.wait_result().unwrap();
    let bundles = channel.read(|table| {
        let all = table.rows().map(|(bundle, _)| bundle);
        Vec::from_iter(all.filter(|it| *it.namespace() == namespace).cloned())
    });
    let broker = BrokerId::new(broker).unwrap();
    let assigned = bundles
        .iter()
        .map(|bundle| channel.on(bundle).assign(broker.clone()));
    for pending in Vec::from_iter(assigned) {
        let _ = pending.wait_result();
    }
}

/// Each deletion takes a cleanup round of the leader.
fn create_and_delete(channel: &Channel, times: usize) {
    let namespace = Namespace::new("short/lived").unwrap();
    for _ in 0..times {
        channel
            .ensure_namespace(&namespace, None)
            .wait_result()
            .unwrap();
        channel.delete_namespace(&namespace).wait_result().unwrap();
    }
}

/// Places nothing, and counts how often it is asked.
#[derive(Clone, Debug, Default)]
struct Nowhere(Arc<AtomicUsize>);

impl Placement for Nowhere {
    fn place(&mut self, _: &BundleId, _: &[BrokerId]) -> Option<BrokerId> {
        self.0.fetch_add(1, Relaxed);
        None
    }
}

#[test]
fn cleanup_round_does_not_visit_all_waiting_bundles() {
    const WAITING: usize = 50;
    let scene = Scene::new();
    let calls = Nowhere::default();
    let leader = scene.start("leader", |it| it.placement(calls.clone()));
    let owner = scene.start("owner", |it| it.placement(Nowhere::default()));
    create_at(&owner, "shop/orders", WAITING as u32, "owner");
    owner.close(TIMEOUT).wait().unwrap().into_result().unwrap();
    create_and_delete(&leader, 40);

    // A bundle is checked when it begins to wait, and after each of the few changes of members.
    let calls = calls.0.load(Relaxed);
    assert!((WAITING..=8 * WAITING).contains(&calls), "{calls}");
}

struct Broken;

impl OwnershipHandler for Broken {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.fail("no storage");
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

#[test]
fn deletion_does_not_copy_the_failures_of_other_namespaces() {
    let [few, many] = [1, 200].map(|failures| {
        let scene = Scene::new();
        let leader = scene.start("leader", |it| it);
        let broken = scene.start("broken", |it| it.handler(Broken));
        for number in 0..failures {
            create_at(&broken, &format!("tenant/{number}"), 1, "broken");
        }
        let before = allocated_bytes();
        create_and_delete(&leader, 50);
        allocated_bytes() - before
    });
    assert!(many < 2 * few, "{few} and {many} bytes");
}

/// Sends the bytes that have been allocated so far, at each `acquire`.
struct Meter(mpsc::Sender<usize>);

impl OwnershipHandler for Meter {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        let _ = self.0.send(allocated_bytes());
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

#[test]
fn move_does_not_copy_the_plan() {
    let [few, many] = [240, 4_000].map(|bundles| {
        let scene = Scene::new();
        let schedule = Schedule::default();
        let leader = scene.start("leader", |it| it.balance(ByCount { schedule }));
        leader.switch_balancing(Switch::Off);
        create_at(&leader, "shop/orders", bundles, "leader");
        let (sender, readings) = mpsc::channel();
        let _new = scene.start("new", |it| it.handler(Meter(sender)));

        // The balancer notices the new broker on its own thread, and plans some time after that.
        let mut rounds = (0..30).map(|_| {
            scene.clock.advance(Duration::from_secs(3));
            leader.switch_balancing(Switch::On);
            readings.recv_timeout(Duration::from_secs(1)).ok()
        });
        assert!(rounds.any(|reading| reading.is_some()));
        let readings = [(); 101].map(|()| readings.recv_timeout(TIMEOUT).unwrap());
        // The median leaves out a round that is planned meanwhile.
        let mut costs = [0, 20, 40, 60, 80].map(|first| readings[first + 20] - readings[first]);
        costs.sort_unstable();
        costs[2]
    });
    assert!(many < 2 * few, "{few} and {many} bytes");
}
