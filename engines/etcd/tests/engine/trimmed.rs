//! Trims that race with each other, or with the command.

use deedbook::log::{Append, Guard, ReadError};
use deedbook::testing::conformance::{broker, entry};
use deedbook_etcd::EtcdCluster;
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use deedbook_test_support::trimmed::{History, Operator};
use deedbook_test_support::{Proxy, loopback};
use std::cell::Cell;
use std::ops::ControlFlow;
use std::time::Duration;

#[test]
fn commands_tell_the_truth_after_and_during_a_trim() {
    let etcd = Etcd::one();
    // Without its history, etcd cannot deliver the rest of a snapshot that was replaced.
    let options = patient().prefix("trimmed/").compact_etcd();
    let cluster = etcd.connect(options.session_ttl(Duration::from_secs(3600)));
    let history = History::new(cluster.embedded_log());
    let proxy = Proxy::start(etcd.port(0));
    let operator = Operator {
        main: |args, out, err| deedbook_cli::run(args, out, err) as u8,
        address: format!("etcd://{}/trimmed/", loopback(proxy.port())),
    };
    operator.assert_server_is_read_across_trims(history, &proxy);
}

#[test]
fn stalled_trim_does_not_hide_a_later_one_from_readers() {
    let etcd = Etcd::one();
    let cluster = etcd.connect(patient());
    let session = cluster.registry().register(&broker(1)).unwrap();
    let epoch = cluster.registry().campaign(session).unwrap().unwrap();
    let log = cluster.log();
    let [early, middle, late] = [1, 2, 3].map(|counter| {
        let append = Append {
            entry: entry(9, counter),
            guard: Guard::None,
        };
        log.append(append).wait().unwrap().unwrap().position
    });
    let mut snapshot = log.put_snapshot(late, epoch).unwrap();
    snapshot.write_block(b"table").unwrap();
    snapshot.commit().unwrap();

    let proxy = Proxy::start(etcd.port(0));
    let stalled = EtcdCluster::connect([endpoint(proxy.port())], patient()).unwrap();
    let requests = Cell::new(0);
    proxy.filter_requests(move |request| {
        // The first such request reads the floor, and the second writes it.
        if String::from_utf8_lossy(request).contains("floor")
            && requests.replace(requests.get() + 1) == 1
        {
            log.trim(late).unwrap();
        }
        ControlFlow::Continue(())
    });
    stalled.log().trim(early).unwrap();

    let tail = cluster.log().tail(middle);
    let read = tail.and_then(|mut tail| tail.next(Duration::from_secs(60)));
    assert!(matches!(read, Err(ReadError::Trimmed { .. })), "{read:?}");
}
