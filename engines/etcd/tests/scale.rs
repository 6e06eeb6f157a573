//! Measures how the engine on etcd scales. Each test takes about a minute and prints rows of a
//! table. It fails only if something grows without bound.
//!
//! ```sh
//! cargo test --release -p deedbook-etcd --test scale -- \
//!     --ignored --nocapture --test-threads 1
//! ```
#![cfg(test)]

use deedbook::channel::{Channel, Follower};
use deedbook::clock::{BootClock, Clock};
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::{BundleId, Cuts, Epoch, Holder, KeyRange, Namespace, Position};
use deedbook::log::{Append, AppendResult, EventLog, Guard};
use deedbook::pending::{self, Pending};
use deedbook::state::{Body, Change, Entry, Record, Row, State};
use deedbook::table::{Reader, ReaderEvent};
use deedbook::testing::conformance::{broker, entry};
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::etcd::Etcd;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(300);

fn timed<T>(work: impl FnOnce() -> T) -> (f64, T) {
    let began = BootClock.now();
    let done = work();
    (BootClock.now().since(began).as_secs_f64(), done)
}

/// Appends all entries with up to `in_flight_max` of them in progress, and waits for the results.
fn append_all(log: &dyn EventLog, entries: impl Iterator<Item = Arc<Entry>>, in_flight_max: usize) {
    let mut in_flight: VecDeque<Pending<AppendResult>> = VecDeque::new();
    for entry in entries {
        let guard = Guard::None;
        in_flight.push_back(log.append(Append { entry, guard }));
        if in_flight.len() >= in_flight_max {
            in_flight.pop_front().unwrap().wait().unwrap().unwrap();
        }
    }
    for pending in in_flight {
        pending.wait().unwrap().unwrap();
    }
}

/// Entries that every reader reads, but no table accepts.
fn entries(session: u64, count: u64) -> impl Iterator<Item = Arc<Entry>> {
    (1..=count).map(move |counter| entry(session, counter))
}

fn lead(cluster: &EtcdCluster) -> (Holder, Epoch) {
    let name = broker(0);
    let session = cluster.registry().register(&name).unwrap();
    let epoch = cluster.registry().campaign(session).unwrap().unwrap();
    (Holder::new(name, session), epoch)
}

fn options() -> Options {
    Options::default().session_ttl(Duration::from_secs(600))
}

#[test]
#[ignore = "a measurement; part of scripts/verify etcd-faults"]
fn append_throughput_is_compared_with_plain_puts() {
    for servers in [1, 3] {
        let etcd = Etcd::start(servers, &[]);
        let log = etcd.connect(options()).log();
        for (session, in_flight_max) in [(101, 1), (102, 8), (103, 64)] {
            let count = 2_000 * in_flight_max.min(8) as u64;
            let (ours, ()) = timed(|| append_all(&*log, entries(session, count), in_flight_max));
            let (plain, ()) = timed(|| etcd.put_plain_keys(count, in_flight_max));
            let rate = |seconds| count as f64 / seconds;
            println!(
                "| {servers} servers, {in_flight_max} at once | {:.0} appends/s | {:.0} plain puts/s | {:.2} |",
                rate(ours),
                rate(plain),
                plain / ours
            );
        }
    }
}

#[test]
#[ignore = "a measurement; part of scripts/verify etcd-faults"]
fn catch_up_and_follow_throughput_is_measured() {
    const FOLLOWERS: usize = 100;
    let etcd = Etcd::start(3, &[]);
    let cluster = etcd.connect(options());
    append_all(&*cluster.log(), entries(101, 100_000), 64);
    let (caught_up, read) = timed(|| {
        let mut reader = Reader::new(etcd.connect(options()).log());
        let mut read = 0;
        while !matches!(
            reader.wait(LIMIT).unwrap(),
            Some(ReaderEvent::CaughtUp { .. })
        ) {
            read += 1;
        }
        read
    });
    println!("| catching up with {read} entries | {caught_up:.2} s |");

    let (_, epoch) = lead(&cluster);
    let report = Attempt::new(cluster.log(), epoch, End::CaughtUp, Config::default());
    let (compacted, report) = timed(|| report.run().unwrap());
    println!("| compacting and trimming them | {compacted:.2} s |");
    assert!(report.entries_read >= 100_000);

    // There are as many followers as a large cluster has brokers, on a few connections.
    let connections: Vec<_> = (0..4).map(|_| etcd.connect(options())).collect();
    let followers = connections.iter().cycle().take(FOLLOWERS);
    let followers: Vec<_> = followers
        .map(|connection| Follower::follow(connection.log()).unwrap())
        .collect();
    let (followed, last) = timed(|| {
        let log = cluster.log();
        append_all(&*log, entries(102, 5_000), 8);
        let last = entry(102, 5_001);
        let guard = Guard::None;
        let last = log.append(Append { entry: last, guard }).wait().unwrap();
        let last = last.unwrap().position;
        for follower in &followers {
            assert!(follower.wait_for(last, LIMIT), "{:?}", follower.error());
        }
        last
    });
    println!("| 5001 entries to {FOLLOWERS} followers, up to position {last} | {followed:.2} s |");
}

/// Creates namespaces with a thousand bundles each.
fn create_namespaces(log: &dyn EventLog, author: &Holder, count: u64) -> Position {
    let create = |number: u64| {
        Arc::new(Entry {
            author: author.clone(),
            counter: number,
            epoch: None,
            body: Body::CreateNamespace {
                namespace: Namespace::new(format!("tenant/space-{number}")).unwrap(),
                cuts: Cuts::even(KeyRange::FULL, 1_000),
                applied: Position::new(author.session.get()),
            },
        })
    };
    append_all(log, (1..=count).map(create), 8);
    // A repeated append returns the position of the first one.
    let last = create(count);
    let guard = Guard::None;
    let last = log.append(Append { entry: last, guard }).wait().unwrap();
    last.unwrap().position
}

#[test]
#[ignore = "a measurement; part of scripts/verify etcd-faults"]
fn snapshot_of_a_million_bundles_is_measured() {
    let etcd = Etcd::start(3, &[]);
    let cluster = etcd.connect(options());
    let (leader, epoch) = lead(&cluster);
    create_namespaces(&*cluster.log(), &leader, 1_000);
    let attempt = Attempt::new(cluster.log(), epoch, End::CaughtUp, Config::default());
    let (written, report) = timed(|| attempt.run().unwrap());
    assert_eq!(report.rows_after, 1_000_000);
    let size = report.bytes_written as f64 / f64::from(1 << 20);
    println!("| writing a snapshot of 1000000 bundles, {size:.1} MiB | {written:.2} s |");
    let (loaded, rows) = timed(|| {
        let mut reader = Reader::new(etcd.connect(options()).log());
        while !matches!(
            reader.wait(LIMIT).unwrap(),
            Some(ReaderEvent::CaughtUp { .. })
        ) {}
        reader.table().row_count()
    });
    assert_eq!(rows, 1_000_000);
    println!("| loading it | {loaded:.2} s |");
    println!("| etcd's file with it | {:.1} MiB |", etcd.file_mib());
}

/// Repeatedly assigns bundles to a broker, which returns them.
struct Changes {
    author: Holder,
    counter: u64,
    /// The version of each bundle.
    bundles: Vec<(BundleId, Position)>,
}

impl Changes {
    /// Changes all bundles once, at the same time.
    fn change_all(&mut self, log: &dyn EventLog, next: &Record) {
        let mut append = |bundle: &BundleId, expected: Position| {
            self.counter += 1;
            let change = Change {
                bundle: bundle.clone(),
                expected,
                next: Some(next.clone()),
            };
            let entry = Arc::new(Entry {
                author: self.author.clone(),
                counter: self.counter,
                epoch: None,
                body: Body::Changes(vec![change]),
            });
            let guard = Guard::Session(self.author.session);
            log.append(Append { entry, guard })
        };
        let bundles = self.bundles.iter();
        let pending: Vec<_> = bundles.map(|(bundle, at)| append(bundle, *at)).collect();
        for ((_, at), pending) in self.bundles.iter_mut().zip(pending) {
            *at = pending.wait().unwrap().unwrap().position;
        }
    }
}

/// Bundles change a hundred thousand times, with regular compactions. Neither the keys nor the
/// history of etcd grow from that, and the last change causes no more traffic than the first.
#[test]
#[ignore = "a measurement; part of scripts/verify etcd-faults"]
fn keys_and_history_stay_bounded() {
    let etcd = Etcd::start(1, &[]);
    let cluster = etcd.connect(options().compact_etcd());
    let (author, epoch) = lead(&cluster);
    let log = cluster.log();
    let created = create_namespaces(&*log, &author, 1);
    let whole = BundleId::new("tenant/space-1".parse().unwrap(), KeyRange::FULL);
    let cuts = Cuts::even(KeyRange::FULL, 1_000).unwrap();
    let mut changes = Changes {
        bundles: whole
            .children(&cuts)
            .map(|bundle| (bundle, created))
            .collect(),
        counter: 10,
        author,
    };
    let destination = changes.author.broker.clone();
    let mut sizes = Vec::new();
    let mut traffic_before = etcd.traffic_mib();
    for round in 1..=10 {
        for _ in 0..5 {
            let destination = destination.clone();
            changes.change_all(&*log, &Record::Assigning { destination });
            changes.change_all(&*log, &Record::Free);
        }
        let attempt = Attempt::new(cluster.log(), epoch, End::CaughtUp, Config::default());
        assert_eq!(attempt.run().unwrap().rows_after, 1_000);
        let keys = etcd.key_count();
        let size = etcd.file_mib();
        let traffic_now = etcd.traffic_mib();
        let traffic = traffic_now - traffic_before;
        traffic_before = traffic_now;
        println!(
            "| after {round}0000 changes | {keys} keys, {size:.1} MiB | {traffic:.1} MiB sent and received |"
        );
        sizes.push((keys, size, traffic));
    }
    let first = sizes[1];
    let last = sizes[9];
    assert!(last.0 <= first.0, "keys: {sizes:?}");
    assert!(last.1 < 1.5 * first.1, "the file: {sizes:?}");
    assert!(last.2 < 1.5 * first.2, "traffic: {sizes:?}");
}

/// Measures the seconds from the next change of the table until `count` bundles have become owned.
fn until_owned(watcher: &Channel, mut count: usize) -> Pending<f64> {
    let (completer, pending) = pending::channel();
    let mut completer = Some(completer);
    let mut first = None;
    watcher.listen(move |_, row| {
        let first = *first.get_or_insert_with(|| BootClock.now());
        count -= usize::from(count > 0 && Row::state_of(row) == State::Owned);
        if let Some(completer) = completer.take_if(|_| count == 0) {
            completer.complete(BootClock.now().since(first).as_secs_f64());
        }
    });
    pending
}

/// Measures, from now on, how long each bundle is between two owners in the table of `watcher`.
fn pauses(watcher: &Channel) -> std::sync::mpsc::Receiver<Duration> {
    let ((sender, pauses), mut since) = (std::sync::mpsc::channel(), HashMap::new());
    watcher.listen(move |bundle, row| {
        let now = BootClock.now();
        if Row::state_of(row) != State::Owned {
            since.entry(bundle.clone()).or_insert(now);
        } else if let Some(since) = since.remove(bundle) {
            let _ = sender.send(now.since(since));
        }
    });
    pauses
}

/// Three brokers on three servers, with sessions of 10 s and hooks that end at once.
#[test]
#[ignore = "a measurement; part of scripts/verify etcd-faults"]
fn bulk_moves_are_measured() {
    println!(
        "| bundles | all assigned | transactions a bundle and step | rolling restart | pause: median, longest | a killed broker's |"
    );
    for count in [1_000, 10_000, 100_000] {
        let etcd = Etcd::start(3, &[]);
        let start = |number| {
            let builder = Channel::join(etcd.connect(Options::default()), broker(number));
            let channel = builder.start().unwrap();
            assert!(channel.wait_ready(LIMIT));
            channel
        };
        let mut brokers: VecDeque<_> = (0..3).map(start).collect();
        let asked = &brokers[2];
        let names = (0..10).map(|number| Namespace::new(format!("tenant/space-{number}")).unwrap());
        for name in names.clone() {
            asked
                .create_namespace(&name, Cuts::even(KeyRange::FULL, count / 10))
                .wait_result()
                .unwrap();
        }
        let before = asked.status().next.get();
        let (assigned, ()) = timed(|| {
            let placed: Vec<_> = names.map(|name| asked.place_namespace(&name)).collect();
            for (_, result) in placed.into_iter().flat_map(|all| all.wait().unwrap()) {
                result.unwrap();
            }
        });
        let share = (asked.status().next.get() - before) as f64 / f64::from(2 * count);

        let killed = Holder::new(broker(0), brokers[0].status().session.unwrap());
        let held = asked.read(|table| table.held_by(&killed).count());
        let taken = until_owned(&brokers[2], held);
        drop(brokers.pop_front());
        let taken = taken.wait().unwrap();
        brokers.push_back(start(0));

        let mut all = Vec::new();
        let (restarted, ()) = timed(|| {
            for number in [1, 2, 0] {
                let leaving = brokers.pop_front().unwrap();
                let pauses = pauses(&leaving);
                assert_eq!(leaving.close(LIMIT).wait().unwrap().left, []);
                all.extend(pauses.try_iter());
                brokers.push_back(start(number));
            }
        });
        let owned = |row: &Row| row.record.state() == State::Owned;
        assert!(brokers[2].read(|table| table.rows().all(|(_, row)| owned(row))));
        all.sort();
        let median = all[all.len() / 2].as_millis();
        let longest = all[all.len() - 1].as_millis();
        println!(
            "| {count} | {assigned:.2} s | {share:.4} | {restarted:.2} s | {median} ms, {longest} ms | {taken:.2} s for {held} |"
        );
    }
}
