//! Tests that need both engines: migrating a log between them, and the same measurements on each,
//! with one server that syncs and three brokers.
//!
//! ```sh
//! cargo test --release -p deedbook-etcd --test beside_postgres figures -- \
//!     --ignored --nocapture --test-threads 1
//! ```
#![cfg(test)]
#![allow(clippy::duplicate_mod, reason = "both kinds of server use `scratch`")]

#[path = "../../postgres/tests/postgres/server.rs"]
mod postgres;
mod servers;

use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::ids::{Holder, SessionToken};
use deedbook::state::{Row, State};
use deedbook::testing::conformance::broker;
use deedbook::{
    BrokerId, BundleId, Channel, Cluster, Completion, Cuts, Fence, KeyRange, Namespace, Origin,
    OwnershipHandler,
};
use postgres::{Postgres, pass};
use servers::Etcd;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(300);

/// Connects to the cluster with this name, with this session TTL.
type Engine<'a> = &'a dyn Fn(&str, Duration) -> Cluster;

/// Hooks that end at once, except that `prepare` takes 200 ms.
struct SlowPrepare;

impl OwnershipHandler for SlowPrepare {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }

    fn prepare(&self, _: &BundleId, _: &Origin, done: Completion) {
        thread::spawn(move || {
            pass(Duration::from_millis(200));
            done.done();
        });
    }
}

fn start(engine: Engine<'_>, name: &str, ttl_seconds: u64) -> Vec<Channel> {
    let start = |number| {
        let cluster = engine(name, Duration::from_secs(ttl_seconds));
        let channel = Channel::join(cluster, broker(number)).handler(SlowPrepare);
        let channel = channel.start().unwrap();
        assert!(channel.wait_ready(TIMEOUT));
        channel
    };
    (0..3).map(start).collect()
}

/// Creates bundles in ten namespaces, and returns how long their assignment takes.
fn assign(channel: &Channel, count: u32) -> Duration {
    let names = (0..10).map(|number| Namespace::new(format!("tenant/space-{number}")).unwrap());
    for name in names.clone() {
        let created = channel.create_namespace(&name, Cuts::even(KeyRange::FULL, count / 10));
        created.wait_result().unwrap();
    }
    let began = BootClock.now();
    let placed: Vec<_> = names.map(|name| channel.place_namespace(&name)).collect();
    for (_, result) in placed.into_iter().flat_map(|all| all.wait().unwrap()) {
        result.unwrap();
    }
    BootClock.now().since(began)
}

/// The times at which a broker reads that a bundle has entered a state.
fn state_entry_times(watcher: &Channel, state: State) -> Receiver<Tick> {
    let (sender, times) = mpsc::channel();
    watcher.listen(move |_, row| {
        if Row::state_of(row) == state {
            let _ = sender.send(BootClock.now());
        }
    });
    times
}

/// Stops the first broker as a crash would. Returns the time until all its bundles are owned
/// again, from the crash and from the first reassignment. `then` gets its session.
fn crash(mut brokers: Vec<Channel>, then: impl FnOnce(SessionToken)) -> (Duration, Duration) {
    let dead = Holder::new(broker(0), brokers[0].status().session.unwrap());
    let held = brokers[2].read(|table| table.held_by(&dead).count());
    let [assigned, owned] =
        [State::Assigning, State::Owned].map(|to| state_entry_times(&brokers[2], to));
    let crashed = BootClock.now();
    drop(brokers.remove(0));
    then(dead.session);
    let times = (0..held).map(|_| owned.recv_timeout(TIMEOUT).unwrap());
    let last = times.max().unwrap();
    (last.since(crashed), last.since(assigned.recv().unwrap()))
}

/// From the old owner's last moment of serving to the new owner's first.
fn handover_pauses(brokers: &[Channel]) -> Vec<Duration> {
    let bundle = BundleId::new("tenant/moving".parse().unwrap(), KeyRange::FULL);
    brokers[2]
        .create_namespace(bundle.namespace(), None)
        .wait_result()
        .unwrap();
    brokers[2]
        .on(&bundle)
        .assign(broker(0))
        .wait_result()
        .unwrap();
    let pause = |round: usize| {
        pass(Duration::from_millis(300 + 7 * round as u64));
        let (from, to) = (round % 2, (round + 1) % 2);
        let released = state_entry_times(&brokers[from], State::Releasing);
        let owned = state_entry_times(&brokers[to], State::Owned);
        brokers[2]
            .transfer(&bundle, &broker(to as u64))
            .wait_result()
            .unwrap();
        let released = released.recv().unwrap();
        // The offer also changes the row while the old owner has it.
        owned
            .iter()
            .find(|at| *at > released)
            .unwrap()
            .since(released)
    };
    (0..21).map(pause).collect()
}

fn format_spread(mut times: Vec<Duration>) -> String {
    times.sort();
    let [median, longest] = [times.len() / 2, times.len() - 1].map(|at| times[at].as_millis());
    format!("{median} ms ({longest} ms)")
}

/// Prints rows of a table: what is measured, on PostgreSQL, and on etcd.
fn print_rows<const N: usize>(
    labels: [&str; N],
    measure: impl Fn(Engine<'_>) -> [Vec<Duration>; N],
) {
    let (server, etcd) = (Postgres::durable(), Etcd::durable());
    let on_postgres = |name: &str, ttl| {
        let url = format!("{}?schema={name}", server.url());
        postgres::connect(&url, postgres::options().session_ttl(ttl)).into()
    };
    let on_etcd = |name: &str, ttl| {
        let options = deedbook_etcd::Options::default().prefix(format!("{name}/"));
        etcd.connect(options.session_ttl(ttl)).into()
    };
    let engines: [Engine<'_>; 2] = [&on_postgres, &on_etcd];
    let [postgres, etcd] = engines.map(|engine| measure(engine).map(format_spread));
    for ((labels, postgres), etcd) in labels.iter().zip(postgres).zip(etcd) {
        println!("\n| {labels} | {postgres} | {etcd} |");
    }
}

#[test]
#[ignore = "figures; takes a minute"]
fn figures_of_a_crash() {
    let labels = "bundles without an owner after a crash; sessions of 1 s, on etcd 2 s";
    print_rows([labels], |engine| {
        let unserved = (0..9).map(|round| {
            let brokers = start(engine, &format!("crash_{round}"), 1);
            assign(&brokers[2], 100);
            // Spreads the crashes over the time between two heartbeats.
            pass(Duration::from_millis(500 + 75 * round));
            crash(brokers, drop).0
        });
        [unserved.collect()]
    });
}

#[test]
#[ignore = "figures; takes half a minute"]
fn figures_of_a_handover() {
    print_rows(["pause of a prepared handover"], |engine| {
        [handover_pauses(&start(engine, "handover", 10))]
    });
}

#[test]
#[ignore = "figures; takes a minute"]
fn figures_of_many_bundles() {
    let labels = [
        "100,000 bundles assigned",
        "a dead broker's third of them reassigned",
    ];
    print_rows(labels, |engine| {
        let runs = (0..3).map(|round| {
            // The sessions outlast any load, so the test ends that of the dead broker.
            let name = format!("bulk_{round}");
            let (brokers, cluster) = (start(engine, &name, 600), engine(&name, TIMEOUT));
            let end = |session| cluster.registry().close_session(session).unwrap();
            (assign(&brokers[2], 100_000), crash(brokers, end).1)
        });
        let (assigned, reassigned) = runs.unzip();
        [assigned, reassigned]
    });
}

#[test]
#[ignore = "needs PostgreSQL; `scripts/verify postgres` runs it"]
fn fences_increase_across_migration_between_engines() {
    let (server, etcd) = (Postgres::start(), Etcd::one());
    let on_etcd = |prefix| format!("{}/{prefix}/", etcd.endpoints()[0].replace("http", "etcd"));
    let addresses = [on_etcd("first"), server.url(), on_etcd("last")];
    let bundle = BundleId::new("tenant/space".parse().unwrap(), KeyRange::FULL);
    let mut fences = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        if let Some(source) = index.checked_sub(1).map(|before| &addresses[before]) {
            let copy = ["deedbook", "log", "copy", source, address];
            let status = deedbook_cli::run(copy, &mut std::io::stdout(), &mut std::io::stderr());
            assert_eq!(status, deedbook_cli::Status::Good);
        }
        let cluster: Cluster = match address.parse::<deedbook_etcd::Address>() {
            Ok(address) => address.connect(servers::patient()).unwrap().into(),
            Err(_) => server
                .connect(postgres::options().session_ttl(TIMEOUT))
                .into(),
        };
        let channel = Channel::join(cluster, broker(0)).start().unwrap();
        assert!(channel.wait_ready(TIMEOUT));
        if index == 0 {
            channel
                .create_namespace(bundle.namespace(), None)
                .wait_result()
                .unwrap();
        }
        fences.push(channel.place(&bundle).wait_result().unwrap().fence.unwrap());
        channel.unload(&bundle).wait_result().unwrap();
        channel.close(TIMEOUT).wait().unwrap();
    }
    assert!(fences.is_sorted_by(|a, b| a < b), "{fences:?}");
}
