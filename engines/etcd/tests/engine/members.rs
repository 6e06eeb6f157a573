//! What the member list costs, and which ends of sessions it shows.

use deedbook::ids::Holder;
use deedbook::log::{Members, SessionEnd};
use deedbook::registry::{Registration, Registry};
use deedbook::testing::conformance::broker;
use deedbook_etcd::EtcdCluster;
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use deedbook_test_support::{Proxy, members, until};
use etcd_client::{DeleteOptions, Txn, TxnOp};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(600);

#[test]
fn unchanged_member_list_is_not_sent_again() {
    let server = Etcd::one();
    let writer = server.connect(patient().session_ttl(LONG)).registry();
    let proxy = Proxy::start(server.port(0));
    let reader = EtcdCluster::connect([endpoint(proxy.port())], patient())
        .unwrap()
        .registry();
    members::assert_unchanged_list_is_not_sent_again(&*writer, &*reader, &proxy);
}

/// One request finds the session's lease, and another renews it.
#[test]
fn renewal_takes_two_round_trips_while_members_change() {
    let server = Etcd::one();
    let others = server.connect(patient().session_ttl(LONG)).registry();
    let proxy = Proxy::start(server.port(0));
    let own = EtcdCluster::connect([endpoint(proxy.port())], patient())
        .unwrap()
        .registry();
    let count = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&count);
    proxy.filter_requests(move |bytes| {
        counted.fetch_add(requests_in(bytes), Ordering::SeqCst);
        ControlFlow::Continue(())
    });
    let requests = || count.load(Ordering::SeqCst);
    members::assert_round_trips_of_a_renewal(&*own, &*others, requests, 2);
}

#[test]
fn only_brokers_are_listed_as_expired() {
    let server = Etcd::one();
    let brokers = server
        .connect(patient().session_ttl(Duration::from_secs(4)))
        .registry();
    members::assert_only_brokers_are_listed_as_expired(brokers);
}

/// Counts the requests in HTTP/2 frames. Each request begins with a HEADERS frame. A frame starts
/// with its length and its type.
fn requests_in(mut frames: &[u8]) -> usize {
    const HEADERS: u8 = 1;
    const FRAME_HEADER_BYTES: usize = 9;
    let mut count = 0;
    while let &[high, middle, low, kind, ..] = frames {
        count += usize::from(kind == HEADERS);
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        frames = frames
            .get(FRAME_HEADER_BYTES + length..)
            .unwrap_or_default();
    }
    count
}

fn connect(server: &Etcd) -> Arc<dyn Registry> {
    server
        .connect(patient().prefix("t/").session_ttl(LONG))
        .registry()
}

fn register(registry: &dyn Registry, number: u64) -> Holder {
    Holder::new(broker(number), registry.register(&broker(number)).unwrap())
}

/// Deletes the keys with these prefixes at one moment, as if their leases had ended.
fn end_leases(server: &Etcd, prefixes: impl IntoIterator<Item = String>) {
    let delete = |name| {
        TxnOp::delete(
            format!("t/{name}"),
            Some(DeleteOptions::new().with_prefix()),
        )
    };
    let txn = Txn::new().and_then(Vec::from_iter(prefixes.into_iter().map(delete)));
    server.operate(0, |mut client| async move { client.txn(txn).await });
}

fn alive_key(holder: &Holder) -> String {
    format!("alive/{}", holder.broker)
}

#[test]
fn replacing_a_member_does_not_send_the_others_again() {
    let server = Etcd::one();
    let writer = server.connect(patient().session_ttl(LONG)).registry();
    let proxy = Proxy::start(server.port(0));
    let reader = EtcdCluster::connect([endpoint(proxy.port())], patient())
        .unwrap()
        .registry();
    let [few, many] = [0..3, 3..40].map(|numbers| {
        let successor = 100 + numbers.end;
        let holders = Vec::from_iter(numbers.map(|number| register(&*writer, number)));
        reader.members().unwrap();
        let before = proxy.response_bytes();
        register(&*writer, successor);
        writer.drain(holders[0].session).unwrap();
        assert!(reader.members().unwrap().sessions()[&holders[0].session].draining);
        writer.close_session(holders[0].session).unwrap();
        assert!(!reader.members().unwrap().is_alive(holders[0].session));
        proxy.response_bytes() - before
    });
    assert!(many < 2 * few, "{few} bytes, then {many}");
}

#[test]
fn updated_member_list_equals_a_fresh_one_after_random_changes() {
    let server = Etcd::one();
    let [writer, reader] = [(); 2].map(|()| connect(&server));
    let mut holders = vec![register(&*writer, 0)];
    for step in 0..200_u32 {
        let random = |purpose: &str, bound: u64| {
            BuildHasherDefault::<DefaultHasher>::default().hash_one((step, purpose)) % bound
        };
        let recent = holders
            .iter()
            .rev()
            .cycle()
            .nth(random("session", 4) as usize);
        let holder = recent.unwrap().clone();
        match random("change", 11) {
            0 => _ = writer.drain(holder.session),
            1 => _ = writer.campaign(holder.session),
            2 => writer.close_session(holder.session).unwrap(),
            3 => writer.leave(holder.session).unwrap(),
            4 => writer.expire(holder.session).unwrap(),
            5 => end_leases(&server, [format!("ended/{}", holder.broker)]),
            6 => end_leases(&server, [format!("ended/{}/lease", holder.session)]),
            7 => {
                if let Some(leader) = writer.members().unwrap().leader() {
                    writer.resign(leader.epoch).unwrap();
                }
            }
            _ => {
                let name = broker(random("name", 4));
                let mut registration = Registration::knowing(step);
                registration.is_guest = random("guest", 4) == 0;
                let metadata = format!("version 1\naddress host-{step}:80");
                let session = writer.register_with_metadata(&name, registration, &metadata);
                holders.push(Holder::new(name, session.unwrap()));
            }
        }
        if random("list", 2) == 0 {
            // `==` would ignore the versions, the metadata and the ends.
            let text = |members: Members| format!("{members:?}");
            let fresh = connect(&server).members().unwrap();
            assert_eq!(text(reader.members().unwrap()), text(fresh), "step {step}");
        }
    }
}

/// On a slow machine every process may get its turn, but each then stops at its first attempt.
#[test]
fn writes_for_expiries_do_not_multiply_with_the_observers() {
    const BROKERS: usize = 16;
    // When all sessions expire, as after a frozen server, no live one is left to record them.
    for expiries in [BROKERS / 2, BROKERS] {
        let server = Etcd::one();
        let registries = [(); BROKERS].map(|()| connect(&server));
        let holders = registries.iter().zip(10..);
        let holders = Vec::from_iter(holders.map(|(it, number)| register(&**it, number)));
        registries[0].campaign(holders[0].session).unwrap();
        let expired = &holders[..expiries];

        let leases = || server.metric("etcd_debugging_lease_granted_total") as usize;
        let before = leases();
        end_leases(&server, expired.iter().map(alive_key));
        std::thread::scope(|scope| {
            for registry in &registries {
                scope.spawn(move || {
                    let members = registry.members().unwrap();
                    for holder in expired {
                        assert_eq!(members.end_of(holder), SessionEnd::Expired);
                    }
                });
            }
        });
        let granted = leases() - before;
        assert!(
            granted <= 2 * BROKERS,
            "{granted} leases for {expiries} expiries"
        );
    }
}

#[test]
fn youngest_broker_records_an_expiry_if_all_others_are_gone() {
    let server = Etcd::one();
    let gone = connect(&server);
    let holders = Vec::from_iter((10..30).map(|number| register(&*gone, number)));
    gone.campaign(holders[0].session).unwrap();
    drop(gone);
    let survivor = connect(&server);
    register(&*survivor, 30);

    end_leases(&server, [alive_key(&holders[1])]);
    let record = format!("t/log/left-{}", holders[1].session);
    until("the expiry is in the log", || {
        let key = record.clone();
        let found = server.operate(0, |mut client| async move { client.get(key, None).await });
        found.count() == 1
    });
}
