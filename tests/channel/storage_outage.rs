//! Balancing while the application's storage refuses to open bundles.

use crate::setup::*;
use deedbook::balance::{Balancer, Config, LeaderBalancer, Schedule};
use deedbook::planner::Mode;
use deedbook::{
    BrokerId, BundleId, Channel, Completion, Cuts, Fence, KeyRange, OwnershipHandler, Strategy,
};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const BUNDLES: u32 = 12;
const SLOTS: usize = 2;

/// The bundles that no broker can open.
#[derive(Clone, Default)]
struct Storage(Arc<Mutex<BTreeSet<BundleId>>>);

impl OwnershipHandler for Storage {
    fn acquire(&self, bundle: &BundleId, _: Fence, done: Completion) {
        if self.0.lock().contains(bundle) {
            done.fail("connection refused");
        } else {
            done.done();
        }
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

fn balancer() -> LeaderBalancer {
    let mut limits = Config::default();
    limits.moves_at_once_max = SLOTS;
    let mut schedule = Schedule::default();
    schedule.interval = Duration::from_secs(2);
    let shedder = Strategy::Count.settings(Mode::Safe).build().unwrap();
    LeaderBalancer::new(Balancer::new(shedder, limits), schedule)
}

fn is_blocked(broker: &Channel) -> bool {
    broker
        .status()
        .problems
        .concat()
        .contains("cannot balance the load")
}

#[test]
fn blocked_balancer_says_so_outlasts_its_leader_and_does_not_hold_up_a_drain() {
    let (cluster, clock) = manual_cluster();
    let storage = Storage::default();
    let join = |broker| {
        let builder = Channel::join(cluster.clone(), name(broker));
        builder.handler(storage.clone()).balance(balancer())
    };
    // The first leader has no bundles, so it can close without interrupting any.
    let first = start(join("first").serves([]));
    wait_until_leader(&first);
    let a = start(join("a"));
    let carts = "shop/carts".parse().unwrap();
    a.ensure_namespace(&carts, Cuts::even(KeyRange::FULL, BUNDLES))
        .wait_result()
        .unwrap();
    let placed = a.place_namespace(&carts);
    advance_until(&clock, &[&first, &a], || placed.get().is_some());
    let served = |broker: &Channel| {
        BTreeSet::from_iter(broker.served().iter().map(|served| served.bundle().clone()))
    };
    *storage.0.lock() = served(&a);

    let b = start(join("b"));
    advance_until(&clock, &[&first, &a, &b], || is_blocked(&first));
    first.close(LIMIT).wait().unwrap();
    advance_until(&clock, &[&a, &b], || is_blocked(&a) || is_blocked(&b));
    let untouched = served(&a);
    assert_eq!(untouched.len(), BUNDLES as usize - SLOTS);

    storage
        .0
        .lock()
        .retain(|bundle| !untouched.contains(bundle));
    let _drained = b.drain(&name("a"));
    advance_until(&clock, &[&a, &b], || served(&b) == untouched);

    storage.0.lock().clear();
    advance_until(&clock, &[&a, &b], || !is_blocked(&a) && !is_blocked(&b));
}
