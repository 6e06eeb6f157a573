//! What the registry on etcd records about sessions: their protocol versions, and how they ended.

use deedbook::ids::{Holder, Position};
use deedbook::log::{Member, Payload, SessionEnd, TailItem};
use deedbook::registry::{Registration, Registry};
use deedbook_etcd::Options;
use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::{TIMEOUT, until};
use std::time::Duration;

fn options_with_ttl(seconds: u64) -> Options {
    patient().session_ttl(Duration::from_secs(seconds))
}

fn register(registry: &dyn Registry, name: &str, rules: u32) -> Holder {
    let broker = name.parse().unwrap();
    let session = registry.register_with(&broker, Registration::knowing(rules));
    Holder::new(broker, session.unwrap())
}

#[test]
fn protocol_version_belongs_to_the_session_not_the_name() {
    let etcd = Etcd::one();
    let [writer, reader] = [(); 2].map(|()| etcd.connect(options_with_ttl(3600)).registry());
    let newer = register(&*writer, "a:1", 7);
    register(&*writer, "b:1", 2);
    let gone_back = writer.register(&"b:1".parse().unwrap()).unwrap();
    let guest = Registration::knowing(2).as_guest();
    let guest = writer
        .register_with(&"c:1".parse().unwrap(), guest)
        .unwrap();
    let members = reader.members().unwrap();
    let rules = [newer.session, gone_back, guest].map(|session| members.rules_of(session));
    assert_eq!(rules, [7, 1, 2]);
}

#[test]
fn metadata_is_listed_and_removed_with_its_session() {
    let etcd = Etcd::one();
    let [writer, reader] = [(); 2].map(|()| etcd.connect(options_with_ttl(3600)).registry());
    let broker = "a:1".parse().unwrap();
    let text = "version 1\naddress 10.0.0.7:80";
    writer
        .register_with_metadata(&broker, Registration::default(), text)
        .unwrap();
    assert_eq!(reader.members().unwrap().address_of(&broker), "10.0.0.7:80");
    writer.register(&broker).unwrap();
    assert_eq!(reader.members().unwrap().address_of(&broker), "a:1");
}

#[test]
fn session_counts_as_closed_only_if_its_broker_closed_it() {
    let etcd = Etcd::one();
    let [writer, reader] = [(); 2].map(|()| etcd.connect(options_with_ttl(3600)).registry());
    let [closed, replaced, removed] = ["a:1", "b:1", "c:1"].map(|name| register(&*writer, name, 2));
    writer.close_session(closed.session).unwrap();
    let successor = register(&*writer, "b:1", 2);
    writer.leave(removed.session).unwrap();
    let end_of = |holder| reader.members().unwrap().end_of(holder);
    assert_eq!(end_of(&closed), SessionEnd::Closed);
    assert_eq!(end_of(&replaced), SessionEnd::Replaced);
    assert_eq!(end_of(&removed), SessionEnd::Unknown);

    // The end of one session says nothing about another one of that name.
    writer.close_session(successor.session).unwrap();
    assert!(!end_of(&replaced).proves_silence());
    register(&*writer, "a:1", 2);
    assert_eq!(end_of(&closed), SessionEnd::Closed);
}

#[test]
fn expiry_reaches_the_log_without_a_listing() {
    let etcd = Etcd::one();
    let survivor = etcd.connect(options_with_ttl(3600));
    register(&*survivor.registry(), "a:1", 2);
    let dead = register(&*etcd.connect(options_with_ttl(2)).registry(), "b:1", 2);
    let left = Payload::Member(Member::Left {
        session: dead.session,
    });
    let mut tail = survivor.log().tail(Position::ZERO).unwrap();
    until("the log tells of the end", || {
        let item = tail.next(TIMEOUT).unwrap();
        matches!(item, Some(TailItem::Payload { payload, .. }) if payload == left)
    });
    let members = survivor.registry().members().unwrap();
    assert_eq!(members.end_of(&dead), SessionEnd::Expired);
}

#[test]
fn unobserved_expiry_is_recorded_when_the_broker_returns() {
    let etcd = Etcd::one();
    let dead = register(&*etcd.connect(options_with_ttl(2)).registry(), "a:1", 2);
    until("the lease is gone", || {
        etcd.operate(0, |mut client| async move {
            Ok(client.leases().await?.leases().is_empty())
        })
    });
    let registry = etcd.connect(options_with_ttl(3600)).registry();
    register(&*registry, "a:1", 2);
    assert_eq!(
        registry.members().unwrap().end_of(&dead),
        SessionEnd::Expired
    );
}

#[test]
fn removed_session_keeps_its_lease() {
    let etcd = Etcd::one();
    let registry = etcd.connect(options_with_ttl(3600)).registry();
    let removed = register(&*registry, "a:1", 2);
    registry.leave(removed.session).unwrap();
    let lease_count = etcd.operate(0, |mut client| async move {
        Ok(client.leases().await?.leases().len())
    });
    assert_eq!(lease_count, 1);
}

#[test]
fn replaced_session_counts_as_expired_after_its_lease() {
    let etcd = Etcd::one();
    let replaced = register(&*etcd.connect(options_with_ttl(2)).registry(), "a:1", 2);
    let registry = etcd.connect(options_with_ttl(3600)).registry();
    register(&*registry, "a:1", 2);
    until("the old lease runs out", || {
        let members = registry.members().unwrap();
        let has_expired = members.end_of(&replaced) == SessionEnd::Expired;
        assert_eq!(members.next_expiry().is_none(), has_expired);
        has_expired
    });
}
