//! A restored backup is another history, which readers detect before they stop. An older state at a
//! single lagging server is not.

use deedbook::ids::Position;
use deedbook::log::{Append, EventLog, Guard, ReadError, TailItem};
use deedbook::testing::conformance::{broker, entry};
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::Proxy;
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use std::sync::Arc;
use std::time::Duration;

fn append(log: &Arc<dyn EventLog>, counter: u64) -> Position {
    let entry = entry(9, counter);
    let guard = Guard::None;
    log.append(Append { entry, guard })
        .wait()
        .unwrap()
        .unwrap()
        .position
}

#[test]
fn reader_detects_a_restored_backup() {
    let etcd = Etcd::one();
    let log = etcd.connect(patient()).log();
    append(&log, 1);
    let backup = etcd.copy_state();
    let last = append(&log, 2);
    // The reader attributes an older state to a slow server until its timeout has passed.
    let mut tail = etcd.connect(Options::default()).log().tail(last).unwrap();
    let patience = Duration::from_secs(60);
    let read = tail.next(patience).unwrap();
    assert!(matches!(read, Some(TailItem::Payload { position, .. }) if position == last));

    etcd.restore_backup(&backup);
    // Other entries get the position of the lost one.
    let again = etcd.connect(patient()).log();
    (3..=6).for_each(|counter| _ = append(&again, counter));
    let stopped = loop {
        match tail.next(patience) {
            Ok(Some(TailItem::CaughtUp { .. })) | Err(ReadError::Unavailable { .. }) => {}
            Ok(item) => panic!("{item:?} is read as if nothing had happened"),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(stopped, ReadError::Gap { expected, .. } if expected == last),
        "{stopped}"
    );
    assert_eq!(tail.poll(), Err(stopped), "it stays so");
}

/// Some versions of etcd briefly respond with an older state after a suspension. This server always
/// does.
#[test]
fn reader_ignores_a_lagging_server() {
    let etcd = Etcd::one();
    let log = etcd.connect(patient()).log();
    append(&log, 1);
    let lagging = Etcd::behind(&etcd.copy_state());
    let proxy = Proxy::start(etcd.port(0));
    let endpoints = [endpoint(proxy.port()), lagging.endpoints().remove(0)];
    let reading = EtcdCluster::connect(endpoints, Options::default()).unwrap();
    let mut expected = append(&log, 2);
    let mut tail = reading.log().tail(expected).unwrap();
    for counter in 3..=5 {
        loop {
            match tail.next(Duration::from_secs(60)) {
                Ok(Some(TailItem::Payload { position, .. })) => {
                    assert_eq!(position, expected);
                    break;
                }
                Ok(Some(TailItem::CaughtUp { .. })) | Err(ReadError::Unavailable { .. }) => {}
                other => panic!("{other:?}"),
            }
        }
        // The reader goes to the other server.
        proxy.disconnect_all();
        expected = append(&log, counter);
    }
}

#[test]
fn member_list_follows_a_restored_backup_whose_revision_has_caught_up() {
    let etcd = Etcd::one();
    let options = patient().session_ttl(Duration::from_secs(600));
    let connect = || etcd.connect(options.clone()).registry();
    let restored = [1, 2].map(|number| connect().register(&broker(number)).unwrap());
    let backup = etcd.copy_state();
    connect().register(&broker(1)).unwrap();
    let reader = connect();
    reader.members().unwrap();

    etcd.restore_backup(&backup);
    etcd.put_plain_keys(30, 1);
    assert!(reader.members().unwrap().sessions().keys().eq(&restored));
}
