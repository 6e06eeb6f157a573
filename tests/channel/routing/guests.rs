//! Guests that find owners and wait for them to change.

use crate::setup::*;
use deedbook::channel::{NotServed, StartError};
use deedbook::pending::Abandoned;
use deedbook::{BundleId, Channel, Cluster, Cuts, KeyRange, Route};
use std::sync::Arc;
use std::time::Duration;

fn broker(cluster: &Cluster, pod: &str) -> Channel {
    start(Channel::join(cluster.clone(), name(pod)).address(format!("{pod}.svc:80")))
}

fn gateway(cluster: &Cluster) -> Channel {
    Channel::guest(cluster.clone(), name("gateway"))
        .start()
        .unwrap()
}

#[test]
fn new_guest_finds_the_owner_and_follows_moves() {
    let cluster = Cluster::memory();
    let a = broker(&cluster, "a");
    let gateway = gateway(&cluster);
    let find = || {
        gateway
            .find_owner(whole().namespace(), 7, LIMIT)
            .wait_result()
            .unwrap()
    };
    let first = find();
    assert_eq!(first.address(), "a.svc:80");
    assert!(gateway.members().is_guest(&name("gateway")) && !a.members().is_guest(&name("a")));

    let moved = first.moved();
    let _b = broker(&cluster, "b");
    catch_up(&gateway);
    assert_eq!(moved.get(), None);
    gateway
        .transfer(&whole(), &name("b"))
        .wait_result()
        .unwrap();
    assert_eq!(moved.wait_for(LIMIT), Some(Ok(())));
    assert_eq!(first.moved().get(), Some(Ok(())));
    let second = find();
    assert_eq!(second.address(), "b.svc:80");
    let halves = Cuts::even(KeyRange::FULL, 2).unwrap();
    gateway.split(&whole(), halves).wait_result().unwrap();
    assert_eq!(second.moved().get(), Some(Ok(())));
}

#[test]
fn moved_completes_when_a_silent_owner_is_replaced() {
    let (cluster, clock) = manual_cluster_with(Duration::from_secs(60));
    let a = broker(&cluster, "a");
    let gateway = gateway(&cluster);
    let find = || {
        gateway
            .find_owner(whole().namespace(), 7, LIMIT)
            .wait_result()
            .unwrap()
    };
    let moved = find().moved();
    let b = broker(&cluster, "b");
    drop(a);
    advance_until(&clock, &[&b, &gateway], || moved.get() == Some(Ok(())));
    advance_until(&clock, &[&b, &gateway], || b.served().len() == 1);
    assert_eq!(find().address(), "b.svc:80");
}

#[test]
fn moved_completes_when_the_owner_dies_and_no_leader_is_left() {
    let (cluster, clock) = manual_cluster();
    let a = broker(&cluster, "a");
    let gateway = gateway(&cluster);
    let owner = gateway.find_owner(whole().namespace(), 7, LIMIT);
    let owner = owner.wait_result().unwrap();
    let moved = owner.moved();
    let session = a.status().session.unwrap();
    drop(a);
    cluster.registry().close_session(session).unwrap();
    advance_until(&clock, &[&gateway], || moved.get() == Some(Ok(())));
    assert_eq!(owner.moved().get(), Some(Ok(())));
}

#[test]
fn find_owner_waits_for_the_replacement_of_the_only_broker() {
    let (cluster, clock) = manual_cluster();
    let old = broker(&cluster, "old");
    let gateway = gateway(&cluster);
    let find = |timeout| gateway.find_owner(whole().namespace(), 7, timeout);
    find(LIMIT).wait_result().unwrap();
    old.close(LIMIT).wait().unwrap();
    until(|| gateway.members().session_of(&name("old")).is_none());
    let impatient = find(Duration::from_secs(1));
    let patient = find(Duration::MAX);
    catch_up(&gateway);
    assert!(impatient.get().is_none());
    advance_until(&clock, &[&gateway], || impatient.get().is_some());
    assert_eq!(impatient.wait_result().unwrap_err(), NotServed::NoBroker);
    let new = broker(&cluster, "new");
    advance_until(&clock, &[&gateway, &new], || patient.get().is_some());
    assert_eq!(patient.wait_result().unwrap().address(), "new.svc:80");
}

#[test]
fn end_drain_has_no_effect_on_a_guest() {
    let cluster = Cluster::memory();
    let gateway = gateway(&cluster);
    assert!(gateway.wait_ready(LIMIT));
    assert_eq!(gateway.end_drain().get(), Some(Ok(())));
    catch_up(&gateway);
    let members = cluster.registry().members().unwrap();
    assert!(members.sessions().values().all(|member| member.draining));
}

#[test]
fn close_ends_all_waits_and_lookups_of_a_guest() {
    let cluster = Cluster::memory();
    let _a = broker(&cluster, "a");
    let gateway = gateway(&cluster);
    let find = || {
        gateway
            .find_owner(whole().namespace(), 7, LIMIT)
            .wait_result()
    };
    let moved = find().unwrap().moved();
    let closed = gateway.closed();
    assert_eq!(closed.get(), None);
    gateway.close(LIMIT).wait().unwrap();
    assert_eq!([closed.wait(), gateway.closed().wait()], [Ok(()); 2]);
    assert_eq!(moved.wait(), Err(Abandoned));
    assert_eq!(find().unwrap_err(), NotServed::Closed);
    let route = gateway.route_key(&"acme/absent".parse().unwrap(), 7);
    assert!(matches!(route, Route::NotYet { retry_after, .. } if !retry_after.is_zero()));
}

#[test]
fn wait_is_freed_when_its_last_clone_is_dropped() {
    let a = broker(&Cluster::memory(), "a");
    let captured = Arc::new(());
    let kept = Arc::clone(&captured);
    let wait = a.wait_until(&whole(), move |_| Arc::strong_count(&kept) == 0);
    let clone = wait.clone();
    drop(wait);
    assert_eq!(Arc::strong_count(&captured), 2);
    drop(clone);
    assert_eq!(Arc::strong_count(&captured), 1);
}

#[test]
fn wait_sees_only_its_own_bundle() {
    let a = broker(&Cluster::memory(), "a");
    let other = BundleId::new("acme/other".parse().unwrap(), KeyRange::FULL);
    let created = a.wait_until(&other, |row| row.is_some());
    a.place(&whole()).wait_result().unwrap();
    assert_eq!(created.get(), None);
    a.create_namespace(other.namespace(), None)
        .wait_result()
        .unwrap();
    assert_eq!(created.wait(), Ok(a.row(&other)));
}

#[test]
fn address_with_whitespace_is_refused() {
    let builder = Channel::join(Cluster::memory(), name("a")).address("a:80\nguest");
    assert!(matches!(
        builder.start(),
        Err(StartError::Config {
            field: "address",
            ..
        })
    ));
}
