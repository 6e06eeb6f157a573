//! The cost of idle connections and stalled readers.

use deedbook::clock::{BootClock, Clock};
use deedbook::ids::{Cuts, KeyRange, Position};
use deedbook::log::{Append, EventLog, Guard, Tail, TailItem};
use deedbook::state::{Body, Entry};
use deedbook::testing::conformance::entry;
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use deedbook_test_support::{Proxy, TIMEOUT, sleep, until};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The server must answer progress requests for a watch without events. Otherwise the reader
/// considers the server dead, and opens a watch at another one every 2 s.
#[test]
fn idle_reader_keeps_its_watch() {
    let etcd = Etcd::one();
    let cluster = etcd.connect(Options::default());
    let mut tail = cluster.log().tail(Position::ZERO).unwrap();
    let item = tail.next(TIMEOUT).unwrap();
    assert!(matches!(item, Some(TailItem::CaughtUp { .. })), "{item:?}");
    let watches = || etcd.metric("grpc_server_started_total{grpc_method=\"Watch\"");
    until("it watches", || watches() > 0.0);
    // A busy server may be late once; one that does not answer is late every time.
    until("a watch lasts, and the reader knows it", || {
        let before = watches();
        let seen_at = tail.live_at();
        sleep(Duration::from_secs(5));
        watches() == before && tail.live_at() > seen_at
    });
}

/// Servers close connections on which clients ping while no request is in flight.
#[test]
fn idle_connection_sends_nothing() {
    let etcd = Etcd::one();
    let proxy = Proxy::start(etcd.port(0));
    let endpoint = endpoint(proxy.port());
    let cluster = EtcdCluster::connect([endpoint], Options::default()).unwrap();
    // Acknowledgements may still follow the last answer. Pings would come every 6 s.
    sleep(Duration::from_secs(1));
    until("the connection is silent", || {
        let before = proxy.request_bytes();
        sleep(Duration::from_secs(7));
        proxy.request_bytes() == before
    });
    drop(cluster);
}

/// Returns an entry of about 320 KiB.
fn large_entry(counter: u64) -> Arc<Entry> {
    static CUTS: LazyLock<Option<Cuts>> = LazyLock::new(|| Cuts::even(KeyRange::FULL, 65_536));
    let author = entry(9, 1).author.clone();
    let body = Body::CreateNamespace {
        namespace: format!("acme/orders-{counter}").parse().unwrap(),
        cuts: CUTS.clone(),
        applied: Position::ZERO,
    };
    Arc::new(Entry {
        author,
        counter,
        epoch: None,
        body,
    })
}

fn append(log: &Arc<dyn EventLog>, counter: u64) -> Position {
    let entry = large_entry(counter);
    let guard = Guard::None;
    let appended = log.append(Append { entry, guard }).wait().unwrap();
    appended.unwrap().position
}

fn read(tail: &mut dyn Tail, count: usize) -> Vec<Position> {
    let items = std::iter::from_fn(|| tail.next(TIMEOUT).unwrap());
    let payloads = items.filter_map(|item| match item {
        TailItem::Payload { position, .. } => Some(position),
        TailItem::CaughtUp { .. } => None,
    });
    payloads.take(count).collect()
}

/// A reader's queue is bounded in bytes. The rest stays at the server until the reader continues.
#[test]
fn stalled_reader_buffers_few_bytes() {
    // 66 MiB, which is more than either reader may fetch.
    const ENTRIES: usize = 210;
    let etcd = Etcd::one();
    let connect = || etcd.connect(patient()).log();
    let writer = connect();
    let follower = connect();
    let newcomer = connect();
    let mut following = follower.tail(Position::ZERO).unwrap();
    let item = following.next(TIMEOUT).unwrap();
    assert!(matches!(item, Some(TailItem::CaughtUp { .. })), "{item:?}");

    let sent = || etcd.metric("etcd_network_client_grpc_sent_bytes_total ") / f64::from(1 << 20);
    // A reader fills at least half of its queue of 16 MiB, and then stops fetching.
    let fetched_since = |before: f64| {
        let mut last = before;
        let mut since = BootClock.now();
        until("the reader stops fetching", || {
            sleep(Duration::from_millis(250));
            let total = sent();
            if total - last > 0.1 {
                (last, since) = (total, BootClock.now());
            }
            last - before > 7.0 && BootClock.now().since(since) > Duration::from_secs(1)
        });
        last - before
    };
    let before = sent();
    let written: Vec<_> = (1..=ENTRIES as u64)
        .map(|counter| append(&writer, counter))
        .collect();
    let followed = fetched_since(before);
    assert!(followed < 24.0, "{followed} MiB for one that follows");

    let before = sent();
    let mut catching_up = newcomer.tail(Position::ZERO).unwrap();
    let caught_up = fetched_since(before);
    assert!(caught_up < 60.0, "{caught_up} MiB for one that catches up");

    assert_eq!(read(&mut *following, ENTRIES), written);
    assert_eq!(read(&mut *catching_up, ENTRIES), written);
}

/// A broker derives its lag from `Tail::live_at`, which therefore must not pass an unread record.
#[test]
fn reader_is_not_confirmed_beyond_an_unread_record() {
    let etcd = Etcd::one();
    let log = etcd.connect(Options::default()).log();
    let [mut stalled, mut reading] = [(); 2].map(|()| log.tail(Position::ZERO).unwrap());
    append(&log, 1);
    let written_at = BootClock.now();
    read(&mut *reading, 1);
    for _ in 0..2 {
        let now = BootClock.now();
        until("the other reader is confirmed", || {
            reading.poll().unwrap();
            reading.live_at() > now
        });
    }
    assert!(stalled.live_at() < written_at);
    until("it is confirmed once it reads", || {
        stalled.poll().unwrap();
        stalled.live_at() > written_at
    });
}

#[test]
#[ignore = "a measurement for benches/README.md"]
fn cost_of_an_idle_reader() {
    const READERS: u32 = 50;
    const SECONDS: u32 = 20;
    let etcd = Etcd::start(3, &[]);
    let metrics = [
        "grpc_server_started_total{grpc_method=\"Txn\"",
        "grpc_server_msg_received_total{grpc_method=\"Watch\"",
        "etcd_network_client_grpc_received_bytes_total ",
        "etcd_network_client_grpc_sent_bytes_total ",
        "etcd_disk_wal_fsync_duration_seconds_count ",
        "process_cpu_seconds_total ",
    ];
    let total = |name| -> f64 { (0..3).map(|server| etcd.metric_of(server, name)).sum() };
    let measure = || {
        let before = metrics.map(|name| (name, total(name)));
        sleep(Duration::from_secs(SECONDS.into()));
        before.map(|(name, before)| total(name) - before)
    };
    let without = measure();
    let open = |_| {
        // etcd confirms simultaneous reads together, which would flatter the result.
        sleep(Duration::from_secs(1) / READERS);
        let log = etcd.connect(Options::default()).log();
        log.tail(Position::ZERO).unwrap()
    };
    let _readers = Vec::from_iter((0..READERS).map(open));
    for ((name, with), without) in metrics.iter().zip(measure()).zip(without) {
        let rate = (with - without) / f64::from(READERS * SECONDS);
        println!("{rate:.5} per reader and second: {name}");
    }
}
