//! A broker that falls behind the log, and catches up or continues from a snapshot.

use crate::gated_log::{compact, gated};
use crate::setup::*;
use deedbook::channel::Cluster;
use deedbook::clock::BootClock;
use deedbook::ids::{BundleId, Holder, KeyRange, LogId, Namespace, Position, SessionToken};
use deedbook::log::{Append, EventLog, Guard, MemoryLog};
use deedbook::pending::Abandoned;
use deedbook::state::{Body, Entry};
use deedbook::{Channel, Cuts};
use std::sync::{Arc, mpsc};

/// The recipe of docs/embedding.md for successive commands through different brokers.
#[test]
fn refresh_lets_a_lagging_broker_take_the_next_command() {
    let ((cluster, clock), gate) = (manual_cluster(), Arc::default());
    let owner = start(Channel::join(cluster.clone(), name("a")));
    wait_until_leader(&owner);
    let lagging = start(Channel::guest(gated(&cluster, clock, &gate), name("b")));
    let split = || {
        lagging
            .split(&whole(), Cuts::bundles(2).unwrap())
            .wait_result()
    };

    let closed = gate.lock();
    let completed = owner.place(&whole()).wait_result().unwrap();
    let refused = split().unwrap_err().to_string();
    assert_eq!(refused, format!("nothing was written: {} is Free", whole()));
    let refreshed = lagging.refresh(completed.position);
    assert!(refreshed.get().is_none());

    drop(closed);
    refreshed.wait_for(LIMIT).unwrap().unwrap();
    split().unwrap();
}

/// A refresh completes once the table has the position, also if the entry there was rejected. A
/// listener may wait for the change that it gets.
#[test]
fn refresh_completes_once_the_entry_is_applied() {
    let clock = Arc::new(BootClock);
    let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
    let cluster = Cluster::embedded(log.clone(), clock, LIMIT);
    let start = |name: &str| {
        let channel = Channel::join(cluster.clone(), name.parse().unwrap());
        let channel = channel.start().unwrap();
        assert!(channel.wait_ready(LIMIT), "{name} is ready");
        channel
    };
    let a = start("a");
    let b = start("b");
    let namespace: Namespace = "acme/orders".parse().unwrap();
    let whole = BundleId::new(namespace.clone(), KeyRange::FULL);
    let (sender, refreshes) = mpsc::channel();
    let listening = b.clone();
    b.listen(move |bundle, row| {
        let version = row.unwrap().version;
        let refreshed = listening.refresh(version).wait();
        let _ = sender.send((refreshed, listening.row(bundle).unwrap().version, version));
    });
    let created = a
        .create_namespace(&namespace, None)
        .wait()
        .unwrap()
        .unwrap();
    let created = created.position;
    let refreshed = b.refresh(created);
    assert_eq!(refreshed.wait_for(LIMIT), Some(Ok(())));
    assert!(b.row(&whole).is_some());
    let (inside, row, version) = refreshes.recv_timeout(LIMIT).unwrap();
    assert_eq!((inside, row, version), (Ok(()), created, created));

    // An entry that is rejected has been applied, too.
    let wrong = Entry {
        author: Holder::new("x".parse().unwrap(), SessionToken::new(1)),
        counter: 1,
        epoch: None,
        body: Body::DeleteNamespace {
            namespace: Namespace::new("acme/unknown").unwrap(),
            applied: created,
        },
    };
    let appended = log.append(Append {
        entry: Arc::new(wrong),
        guard: Guard::None,
    });
    let rejected = appended.wait().unwrap().unwrap().position;
    assert_eq!(b.refresh(rejected).wait_for(LIMIT), Some(Ok(())));
    assert!(b.status().next > rejected);

    let never = b.refresh(Position::new(1_000_000));
    b.close(LIMIT).wait().unwrap();
    assert_eq!(never.wait(), Err(Abandoned));
}

#[test]
fn ensure_namespace_succeeds_if_a_snapshot_skips_its_entry() {
    let ((cluster, clock), gate) = (manual_cluster(), Arc::default());
    let leader = start(Channel::join(cluster.clone(), name("leader")));
    until(|| leader.status().epoch.is_some());
    let lagging = gated(&cluster, clock, &gate);
    let lagging = start(Channel::guest(lagging, name("lagging")));

    let closed = gate.lock();
    let bundle = BundleId::new("acme/new".parse().unwrap(), KeyRange::FULL);
    let ensured = lagging.ensure_namespace(bundle.namespace(), None);
    leader
        .wait_until(&bundle, |row| row.is_some())
        .wait()
        .unwrap();
    // The snapshot then has no row that shows who created the namespace.
    leader.place(&bundle).wait_result().unwrap();
    compact(&cluster, &leader);
    assert!(ensured.get().is_none());
    drop(closed);
    ensured.wait_for(LIMIT).unwrap().unwrap().unwrap();
}
