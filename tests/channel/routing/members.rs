//! Readiness, routing and the member list, as a service uses them.

use crate::gated_registry::{Call, GatedRegistry};
use crate::setup::pause;
use deedbook::channel::{
    Channel, Cluster, CommandError, Completion, Ignore, Loss, NotServed, OwnershipHandler, Route,
};
use deedbook::clock::ManualClock;
use deedbook::ids::{BrokerId, BundleId, Cuts, Fence, KeyRange, LogId, Topic};
use deedbook::log::MemoryLog;
use deedbook::pending::Abandoned;
use deedbook::protocol::{Config, Mine};
use deedbook::registry::LogRegistry;
use deedbook::state::Rejection;
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(30);

fn broker(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

fn topic() -> Topic {
    "persistent://acme/orders/eu".parse().unwrap()
}

fn whole() -> BundleId {
    BundleId::new(topic().namespace().clone(), KeyRange::FULL)
}

fn start(cluster: &Cluster, name: &str) -> Channel {
    start_with(cluster, name, Ignore)
}

fn start_with(cluster: &Cluster, name: &str, hooks: impl OwnershipHandler) -> Channel {
    let builder = Channel::join(cluster.clone(), broker(name));
    let channel = builder.handler(hooks).start().unwrap();
    assert!(channel.wait_ready(LIMIT), "{name} is ready");
    channel
}

/// Hooks that the test completes.
struct ManualHooks(mpsc::Sender<Completion>);

impl OwnershipHandler for ManualHooks {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        self.0.send(done).unwrap();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        self.0.send(done).unwrap();
    }
}

/// Why no broker serves the topic.
fn not_served_reason(channel: &Channel) -> NotServed {
    match channel.route(&topic()) {
        Route::NotYet { why, .. } => why,
        known => panic!("{known:?}"),
    }
}

/// The fence with which the broker serves the topic.
fn fence_here(route: Route) -> Fence {
    match route {
        Route::Here(served) => served.fence(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn request_is_served_here_or_sent_to_the_owner() {
    let cluster = Cluster::memory();
    let (sender, hooks) = mpsc::channel();
    let a = start_with(&cluster, "a", ManualHooks(sender));
    let b = start(&cluster, "b");
    let to = |name| Route::Elsewhere {
        broker: broker(name),
    };
    assert_eq!(not_served_reason(&a), NotServed::NoNamespace);
    let created = a.create_namespace(topic().namespace(), None);
    created.wait().unwrap().unwrap();
    assert_eq!(not_served_reason(&a), NotServed::Free);

    let assigned = a.on(&whole()).assign(broker("a"));
    let acquire = hooks.recv_timeout(LIMIT).unwrap();
    assert_eq!(
        not_served_reason(&a),
        NotServed::OnItsWay,
        "its acquire hook runs"
    );
    let [first, second] = [
        a.route_within(&topic(), LIMIT),
        a.route_within(&topic(), LIMIT),
    ];
    acquire.done();
    let assigned = assigned.wait().unwrap().unwrap();
    assert_eq!(Some(fence_here(first.wait())), assigned.fence);
    assert_eq!(a.route(&topic()), second.wait());
    b.refresh(assigned.position).wait().unwrap();
    assert_eq!(b.route(&topic()), to("a"));

    let moved = a.transfer(&whole(), &broker("b"));
    let release = hooks.recv_timeout(LIMIT).unwrap();
    assert_eq!(
        not_served_reason(&a),
        NotServed::OnItsWay,
        "its release hook runs"
    );
    release.done();
    let moved = moved.wait().unwrap().unwrap();
    b.refresh(moved.position).wait().unwrap();
    let route = b.route_within(&topic(), LIMIT).wait();
    assert_eq!(Some(fence_here(route)), moved.fence);
    assert_eq!(a.route(&topic()), to("b"));
    let owner = a.owner_of(&topic()).wait().unwrap().unwrap();
    assert_eq!(owner.broker, Some(broker("b")));
}

#[test]
fn broker_is_ready_only_with_a_valid_lease() {
    let clock = Arc::new(ManualClock::default());
    let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
    let ttl = Duration::from_secs(3600);
    let registry = GatedRegistry::new(Arc::new(LogRegistry::new(log.clone(), clock.clone(), ttl)));
    let cluster = Cluster::on(log, registry.clone(), clock.clone());

    registry.block(&[Call::Register, Call::Renew]);
    let builder = Channel::join(cluster, broker("a"));
    let a = builder.start().unwrap();
    let ready = a.ready();
    assert_eq!(ready.get(), None, "it has no session");
    registry.block(&[]);
    assert_eq!(ready.wait_for(LIMIT), Some(Ok(())));

    let created = a.create_namespace(topic().namespace(), None);
    created.wait().unwrap().unwrap();
    a.place(&whole()).wait().unwrap().unwrap();
    let here = a.route_within(&topic(), LIMIT).wait();
    let served = a.served().remove(0);
    let lost = served.lost();

    // The session is alive, but allowing for clock drift it might have expired.
    registry.block(&[Call::Register, Call::Renew]);
    clock.advance(ttl.mul_f64(0.995));
    assert_eq!(a.is_mine(&whole()), Mine::Unknown);
    assert_eq!(not_served_reason(&a), NotServed::InDoubt);
    let ready = a.ready();
    let owner = a.owner_of(&topic());
    assert_eq!((ready.get(), owner.get()), (None, None));
    assert_eq!(lost.wait(), Ok(Loss::InDoubt));
    let regained = served.regained();
    assert_eq!(regained.get(), None);
    registry.block(&[]);
    assert_eq!(regained.wait(), Ok(true));
    assert_eq!(ready.wait_for(LIMIT), Some(Ok(())));
    assert_eq!(a.route(&topic()), here);
    let owner = owner.wait().unwrap().unwrap();
    assert_eq!(owner.broker, Some(broker("a")));

    a.close(LIMIT).wait().unwrap();
    assert_eq!(a.ready().wait(), Err(Abandoned));
    assert_eq!(not_served_reason(&a), NotServed::Closed);
}

/// A broker learns of the end of another one's session at once, and by its own clock knows when the
/// leader may take over.
#[test]
fn route_to_a_dead_owner_has_the_takeover_delay() {
    let clock = Arc::new(ManualClock::default());
    let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
    let mut config = Config::default();
    config.session_ttl = Duration::from_secs(3600);
    let cluster = Cluster::embedded(log, clock.clone(), config.session_ttl);
    let [a, b] = ["a", "b"].map(|name| start(&cluster, name));
    a.create_namespace(topic().namespace(), None)
        .wait_result()
        .unwrap();
    a.on(&whole()).assign(broker("b")).wait_result().unwrap();

    let session = b.status().session.unwrap();
    drop(b);
    cluster.registry().leave(session).unwrap();
    let dead = NotServed::OwnerDead {
        broker: broker("b"),
    };
    while !matches!(a.route(&topic()), Route::NotYet { why, .. } if why == dead) {
        pause();
    }
    clock.advance(Duration::from_secs(1000));
    let expected = Route::NotYet {
        why: dead,
        retry_after: config.takeover_delay() - Duration::from_secs(1000),
    };
    assert_eq!(a.route(&topic()), expected);
    // No broker can serve it in time, so there is nothing to wait for.
    let limit = Duration::from_secs(60);
    assert_eq!(a.route_within(&topic(), limit).wait(), expected);
}

#[test]
fn closed_broker_redirects_to_the_new_owner() {
    let cluster = Cluster::memory();
    let [a, b] = ["a", "b"].map(|name| start(&cluster, name));
    a.create_namespace(topic().namespace(), None)
        .wait_result()
        .unwrap();
    a.on(&whole()).assign(broker("a")).wait_result().unwrap();
    // A closing broker hands the bundle over only to a broker that it knows.
    while a.members().session_of(&broker("b")).is_none() {
        pause();
    }
    assert!(a.close(LIMIT).wait().unwrap().left.is_empty());
    let owners = [
        a.owner_of(&topic()),
        a.owner(&whole()),
        a.locate(&topic(), LIMIT),
    ];
    for owner in owners {
        assert_eq!(owner.wait_result().unwrap().broker, Some(broker("b")));
    }
    let there = Route::Elsewhere {
        broker: broker("b"),
    };
    assert_eq!(a.route(&topic()), there);
    assert_eq!(a.route_within(&topic(), LIMIT).wait(), there);
    let last = a.row(&whole()).unwrap().version;
    b.refresh(last).wait().unwrap();
    let route = b.route_within(&topic(), LIMIT).wait();
    assert!(matches!(route, Route::Here(_)), "{route:?}");
}

/// The owner answers a lookup only once it serves the bundle, so that it does not send clients to
/// itself too early.
#[test]
fn lookup_on_the_owner_waits_for_acquire() {
    let (sender, hooks) = mpsc::channel();
    let a = start_with(&Cluster::memory(), "a", ManualHooks(sender));
    a.create_namespace(topic().namespace(), None)
        .wait_result()
        .unwrap();
    let located = a.locate(&topic(), LIMIT);
    let acquire = hooks.recv_timeout(LIMIT).unwrap();
    let owner = a.owner(&whole());
    assert_eq!((located.get(), owner.get()), (None, None));
    acquire.done();
    assert_eq!(located.wait_result().unwrap().broker, Some(broker("a")));
    assert!(matches!(a.is_mine(&whole()), Mine::Yes { .. }));
    assert_eq!(owner.wait_result().unwrap().broker, Some(broker("a")));
}

#[test]
fn concurrent_ensure_namespace_creates_it_once() {
    let cluster = Cluster::memory();
    let brokers = ["a", "b", "c"].map(|name| start(&cluster, name));
    let cuts = Cuts::even(KeyRange::FULL, 4);
    let callers = brokers.iter().cycle().take(12);
    let ensured: Vec<_> = callers
        .map(|broker| broker.ensure_namespace(topic().namespace(), cuts.clone()))
        .collect();
    let ended = ensured.iter().map(|ensured| ensured.wait().unwrap());
    let mut positions: Vec<_> = ended.map(|ended| ended.unwrap().position).collect();
    positions.dedup();
    assert_eq!(positions.len(), 1, "it was created once: {positions:?}");
}

#[test]
fn ensure_namespace_fails_during_deletion() {
    let (sender, hooks) = mpsc::channel();
    let a = start_with(&Cluster::memory(), "a", ManualHooks(sender));
    let namespace = whole().namespace().clone();
    let ensure = || a.ensure_namespace(&namespace, None).wait().unwrap();
    ensure().unwrap();
    let placed = a.place(&whole());
    hooks.recv_timeout(LIMIT).unwrap().done();
    placed.wait_result().unwrap();

    let deleted = a.delete_namespace(&namespace);
    let release = hooks.recv_timeout(LIMIT).unwrap();
    let refused = ensure();
    let rejection = Rejection::NamespaceExists {
        namespace: namespace.clone(),
    };
    let expected = CommandError::Conflict {
        rejection,
        row: None,
    };
    assert_eq!(refused, Err(expected));
    release.done();
    let deleted = deleted.wait().unwrap().unwrap();
    assert!(ensure().unwrap().position > deleted.position, "a new one");
}

#[test]
fn members_list_the_leader_and_drained_brokers() {
    let cluster = Cluster::memory();
    let [a, _b] = ["a", "b"].map(|name| start(&cluster, name));
    a.drain(&broker("b")).wait().unwrap().unwrap();
    let members = loop {
        let members = a.members();
        let mut all = members.sessions().values();
        if all.any(|member| member.draining) && members.leader().is_some() {
            break members;
        }
        pause();
    };
    let all = members.sessions().values();
    let all: Vec<_> = all
        .map(|member| (member.broker.as_str(), member.draining))
        .collect();
    assert_eq!(all, [("a", false), ("b", true)]);
}
