//! A broker's constraints also hold against members that do not know them, and a bundle that
//! placement rules out elsewhere goes to a drained broker.

use crate::gated_log::{compact, gated};
use crate::setup::*;
use deedbook::channel::Builder;
use deedbook::clock::{Clock, ManualClock};
use deedbook::planner::{Allowed, Constraints, Placement};
use deedbook::protocol::Config;
use deedbook::{
    BrokerId, BundleId, Channel, Cluster, Completion, Cuts, Fence, KeyRange, Namespace,
    OwnershipHandler,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
const BUNDLES: u32 = 12;

/// Records the name of its broker for each `acquire`.
struct Hooks(&'static str, Arc<Mutex<Vec<&'static str>>>);

impl OwnershipHandler for Hooks {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        self.1.lock().push(self.0);
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

/// A leader of another service and a gateway, neither of which has constraints.
struct Shop {
    cluster: Cluster,
    clock: Arc<ManualClock>,
    leader: Channel,
    gateway: Channel,
    acquired: Arc<Mutex<Vec<&'static str>>>,
}

fn carts() -> Namespace {
    "shop/carts".parse().unwrap()
}

/// Sets the constraints, and timeouts of a year, because the manual clock may run ahead of a busy
/// machine.
fn configure(builder: Builder, constraints: &Constraints) -> Builder {
    let mut config = Config::default();
    config.hook_limit = YEAR;
    config.in_flight_limit = YEAR;
    config.constraints = constraints.clone();
    builder.config(config)
}

fn primary_a(secondaries: &[&str]) -> Constraints {
    let allowed = Allowed {
        primary: [name("a")].into(),
        secondary: secondaries.iter().copied().map(name).collect(),
        ..Allowed::default()
    };
    Constraints {
        allowed: [(carts(), allowed)].into(),
        ..Constraints::default()
    }
}

impl Shop {
    fn new() -> Self {
        let (cluster, clock) = manual_cluster();
        let none = Constraints::default();
        let leader =
            start(configure(Channel::join(cluster.clone(), name("web")), &none).serves([]));
        until(|| leader.status().epoch.is_some());
        let gateway = start(configure(
            Channel::guest(cluster.clone(), name("gateway")),
            &none,
        ));
        let created = gateway.ensure_namespace(&carts(), Cuts::even(KeyRange::FULL, BUNDLES));
        created.wait_result().unwrap();
        Self {
            cluster,
            clock,
            leader,
            gateway,
            acquired: Arc::default(),
        }
    }

    fn start(&self, broker: &'static str, constraints: &Constraints) -> Channel {
        self.start_on(self.cluster.clone(), broker, constraints)
    }

    fn start_on(
        &self,
        cluster: Cluster,
        broker: &'static str,
        constraints: &Constraints,
    ) -> Channel {
        let builder = Channel::join(cluster, name(broker));
        let hooks = Hooks(broker, Arc::clone(&self.acquired));
        let started = start(configure(builder, constraints).handler(hooks));
        until(|| self.gateway.members().session_of(&name(broker)).is_some());
        started
    }

    #[track_caller]
    fn advance_until(&self, brokers: &[Channel], holds: impl FnMut() -> bool) {
        let all = Vec::from_iter(brokers.iter().chain([&self.leader, &self.gateway]));
        advance_until(&self.clock, &all, holds);
    }

    /// Looks up each bundle through the gateway.
    fn look_up_all(&self, brokers: &[Channel]) {
        for broker in brokers {
            until(|| broker.members().sessions().len() == brokers.len() + 2);
        }
        for index in 0..BUNDLES {
            let key = u32::MAX / BUNDLES * index + 1_000;
            let found = self.gateway.find_owner(&carts(), key, YEAR);
            self.advance_until(brokers, || found.get().is_some());
            found.wait_result().unwrap();
        }
    }

    #[track_caller]
    fn assert_nobody_is_blamed(&self) {
        assert_eq!(self.gateway.status().avoided, [].into());
    }
}

#[test]
fn lookups_of_a_gateway_end_on_the_broker_that_the_constraints_choose() {
    let drained = Constraints {
        drained: [name("b"), name("c")].into(),
        ..Constraints::default()
    };
    let newest = Constraints {
        versions: [(name("a"), "2.0".parse().unwrap())].into(),
        ..Constraints::default()
    };
    for constraints in [primary_a(&[]), primary_a(&["b"]), drained, newest] {
        let shop = Shop::new();
        let brokers = ["a", "b", "c"].map(|broker| shop.start(broker, &constraints));
        shop.look_up_all(&brokers);
        assert_eq!(*shop.acquired.lock(), ["a"; 12], "{constraints:?}");
        shop.assert_nobody_is_blamed();
    }
}

#[test]
fn limit_on_topics_that_is_set_later_holds_for_a_gateway() {
    let shop = Shop::new();
    let brokers = ["a", "b", "c", "d"].map(|broker| shop.start(broker, &Constraints::default()));
    for broker in &brokers {
        broker.constrain(Constraints {
            topics_max: Some(3),
            ..Constraints::default()
        });
        catch_up(broker);
    }
    shop.look_up_all(&brokers);
    until(|| brokers.iter().all(|broker| broker.owned().len() == 3));
}

#[test]
fn takeover_by_the_leader_of_another_service_uses_only_the_secondary() {
    let shop = Shop::new();
    let brokers = ["a", "b", "c"].map(|broker| shop.start(broker, &primary_a(&["b"])));
    shop.look_up_all(&brokers);
    let [a, rest @ ..] = brokers;
    let session = a.status().session.unwrap();
    drop(a);
    shop.cluster.registry().close_session(session).unwrap();
    shop.advance_until(&rest, || rest[0].owned().len() == 12);
    assert!(!shop.acquired.lock().contains(&"c"));
}

/// Fills two brokers through the gateway, and tries to move the bundles of `a` to `b`.
#[track_caller]
fn assert_transfers_are_declined(constraints: &Constraints) {
    let shop = Shop::new();
    let brokers = ["a", "b"].map(|broker| shop.start(broker, constraints));
    shop.look_up_all(&brokers);
    shop.advance_until(&brokers, || {
        let owned = brokers.iter().flat_map(Channel::owned).count();
        shop.gateway.status().rules_version >= 2 && owned == 12
    });
    assert!(!brokers[0].owned().is_empty());
    for bundle in brokers[0].owned() {
        let moved = shop.gateway.transfer(&bundle, &name("b"));
        assert!(moved.wait_for(LIMIT).unwrap().unwrap().is_err());
    }
    assert_eq!(shop.acquired.lock().len(), 12, "an owner was interrupted");
    shop.assert_nobody_is_blamed();
}

#[test]
fn transfer_to_a_forbidden_broker_is_declined() {
    assert_transfers_are_declined(&primary_a(&[]));
}

#[test]
fn transfer_to_a_secondary_is_declined_while_the_primary_is_available() {
    assert_transfers_are_declined(&primary_a(&["b"]));
}

#[test]
fn transfer_beyond_the_limit_on_topics_is_declined() {
    assert_transfers_are_declined(&Constraints {
        topics_max: Some(6),
        ..Constraints::default()
    });
}

#[test]
fn forbidden_assignment_in_a_snapshot_is_declined() {
    let shop = Shop::new();
    let gate = Arc::default();
    let lagging = gated(&shop.cluster, Arc::clone(&shop.clock), &gate);
    let constraints = primary_a(&[]);
    let brokers = [
        shop.start("a", &constraints),
        shop.start_on(lagging, "b", &constraints),
    ];
    let table = shop.gateway.snapshot();
    let (bundle, _) = table
        .rows()
        .find(|(bundle, _)| *bundle.namespace() == carts())
        .unwrap();

    let closed = gate.lock();
    let _assigned = shop.gateway.on(bundle).assign(name("b"));
    until(|| {
        shop.leader
            .row(bundle)
            .is_some_and(|row| row.record.destination().is_some())
    });
    compact(&shop.cluster, &shop.leader);
    drop(closed);

    shop.advance_until(&brokers, || !shop.acquired.lock().is_empty());
    assert_eq!(*shop.acquired.lock(), ["a"]);
}

#[test]
fn forced_transfer_does_not_override_the_constraints() {
    let shop = Shop::new();
    let brokers = ["a", "b"].map(|broker| shop.start(broker, &primary_a(&[])));
    shop.look_up_all(&brokers);
    let bundle = &brokers[0].owned()[0];
    let forced = shop.gateway.on(bundle).force_transfer(name("b"));
    shop.advance_until(&brokers, || {
        forced.get().is_some() && shop.acquired.lock().len() > 12
    });
    assert!(forced.wait_result().is_err());
    assert_eq!(*shop.acquired.lock(), ["a"; 13]);
}

#[test]
fn bundle_that_every_broker_declines_waits_quietly_for_one_that_may_have_it() {
    let shop = Shop::new();
    let mut brokers = Vec::from(["b", "c"].map(|broker| shop.start(broker, &primary_a(&[]))));
    let before = shop.gateway.status().next.get();
    let _wanted = shop.gateway.find_owner(&carts(), 7, YEAR);
    let end = shop.clock.now().after(Duration::from_secs(10));
    shop.advance_until(&brokers, || shop.clock.now() >= end);
    // Each broker declines once with three entries. Then one of them keeps the assignment.
    let written = shop.gateway.status().next.get() - before;
    assert!(written < 20, "{written}");

    brokers.push(shop.start("a", &primary_a(&[])));
    shop.advance_until(&brokers, || brokers[2].owned().len() == 1);
    assert_eq!(*shop.acquired.lock(), ["a"]);
}

#[derive(Debug)]
struct OnlyGpus;

impl Placement for OnlyGpus {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let mut candidates = candidates.iter();
        candidates
            .find(|it| it.as_str().starts_with("gpu"))
            .cloned()
    }
}

/// A drained broker serves what the application's placement gives to no other broker.
#[test]
fn drained_broker_takes_a_bundle_that_returns_after_it_was_declined() {
    let (cluster, clock) = manual_cluster();
    let join = |broker| start(Channel::join(cluster.clone(), name(broker)).placement(OnlyGpus));
    let [plain, drained, owner] = ["plain", "gpu-1", "gpu-2"].map(join);
    drained.drain(&name("gpu-1")).wait_result().unwrap();
    // Wait for the signal that tells the others that the drained broker is a last resort.
    until(|| owner.read(|table| table.signals().next().is_some()));
    let bundle = whole();
    let created = owner.ensure_namespace(bundle.namespace(), None);
    created.wait_result().unwrap();
    owner
        .on(&bundle)
        .assign(name("gpu-2"))
        .wait_result()
        .unwrap();

    assert!(owner.close(LIMIT).wait_for(LIMIT).is_some());
    // If the bundle returns only after its owner has left, the leader's next round reassigns it.
    advance_until(&clock, &[&plain, &drained], || {
        drained.owned().contains(&bundle)
    });
}
