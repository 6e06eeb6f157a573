//! Figures that need no comparison with etcd.
//!
//! ```sh
//! cargo test --release -p deedbook-postgres figures -- \
//!     --ignored --nocapture --test-threads 1
//! ```

use crate::counter::World;
use crate::fencing::serve;
use crate::footprint::{OLD_SNAPSHOT, age};
use crate::server::{PATIENCE, Postgres, connect, eventually, options, pass, until, url};
use crate::switchover::relay;
use deedbook::clock::{BootClock, Clock};
use deedbook::testing::conformance::broker;
use deedbook::{Channel, Cuts, KeyRange, Route};
use deedbook_postgres::tokio_postgres::{Client, types::Type};
use deedbook_postgres::{FencedStore, Options};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

#[test]
#[ignore = "figures"]
fn cost_of_the_guard() {
    let server = Postgres::durable();
    server.script("create table data as select generate_series(1, 1000) id, 0 as value");
    server.script("alter table data add primary key (id)");
    let (_broker, served) = serve("tenant/space");
    let update = async |client: &Client, id: i32| {
        let sql = "update data set value = value + 1 where id = $1";
        client
            .execute_typed(sql, &[(&id, Type::INT4)])
            .await
            .unwrap();
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let (mut plain, mut guarded) = (Vec::new(), Vec::new());
    runtime.unwrap().block_on(async {
        // Both kinds use one server process. With two, the result depends on their cores.
        let store = FencedStore::connect(&server.url(), options().connections(1)).await;
        let store = store.unwrap();
        store.claim(served.bundle(), served.fence()).await.unwrap();
        for first in (1..=1_000).step_by(20).cycle().take(300) {
            let connection = store.connection().await.unwrap();
            for id in first..first + 10 {
                let began = BootClock.now();
                connection.batch_execute("begin").await.unwrap();
                update(&connection, id).await;
                connection.batch_execute("commit").await.unwrap();
                plain.push(BootClock.now().since(began));
            }
            drop(connection);
            for id in first + 10..first + 20 {
                let began = BootClock.now();
                let transaction = store.begin(&served).await.unwrap();
                update(&transaction, id).await;
                transaction.commit().await.unwrap();
                guarded.push(BootClock.now().since(began));
            }
        }
    });
    let (plain, guarded) = (median(plain), median(guarded));
    let percent = 100.0 * (guarded.div_duration_f64(plain) - 1.0);
    let what = "cost of the guard in a one-row update transaction";
    println!("\n| {what} | {percent:.0} % of {plain:.2?} | |");
}

#[test]
#[ignore = "figures"]
fn unserved_after_kill_with_sessions_of_one_second() {
    let mut world = World::start(Postgres::durable(), 1);
    let kill = |round: u64| {
        pass(Duration::from_millis(500 + 37 * round));
        let (owner, killed) = (world.owner(), BootClock.now());
        world.end(owner, "KILL");
        let served = eventually("another process serves", || {
            let ledger = world.ledgers[0].lock();
            let by_others = ledger.acknowledged.iter().filter(|ack| ack.2 != owner);
            by_others.map(|ack| ack.1).find(|time| *time > killed)
        });
        world.run(owner);
        served.since(killed)
    };
    let times: Vec<_> = (0..9).map(kill).collect();
    let (longest, median) = (*times.iter().max().unwrap(), median(times));
    let what = "clients of the counter example unserved after `kill -9`; sessions of 1 s";
    let [median, longest] = [median, longest].map(|time| time.as_millis());
    println!("\n| {what} | {median} ms ({longest} ms) | |");
    assert_eq!(world.violations(), [""; 0]);
}

#[test]
#[ignore = "figures; takes ten minutes"]
fn sessions_of_one_second_under_load() {
    let world = World::start(Postgres::durable(), 1);
    let sessions = || world.operator.members().sessions().clone();
    let (mut seen, mut lost) = (sessions(), 0);
    for _ in 0..600 {
        pass(Duration::from_secs(1));
        let now = sessions();
        lost += seen.keys().filter(|token| !now.contains_key(token)).count();
        seen = now;
    }
    let ledgers = world.ledgers.iter();
    let increments: usize = ledgers.map(|ledger| ledger.lock().acknowledged.len()).sum();
    println!("\n| sessions of 1 s lost in 10 minutes, with {increments} increments | {lost} | |");
    assert_eq!(world.violations(), [""; 0]);
}

/// Brokers with default settings, each with its own URL, that serve ten bundles each.
fn fleet(count: u32, url: impl Fn() -> String) -> Vec<Channel> {
    let connect = |_| connect(&url(), Options::default().startup_timeout(PATIENCE));
    let start = |(cluster, number)| Channel::join(cluster, broker(number)).start().unwrap();
    let clusters = Vec::from_iter((0..count).map(connect));
    let brokers = Vec::from_iter(clusters.into_iter().zip(0..).map(start));
    assert!(brokers.iter().all(|channel| channel.wait_ready(PATIENCE)));
    let (namespace, cuts) = (
        "a/b".parse().unwrap(),
        Cuts::even(KeyRange::FULL, 10 * count),
    );
    brokers[0]
        .ensure_namespace(&namespace, cuts)
        .wait_result()
        .unwrap();
    brokers[0].place_namespace(&namespace).wait().unwrap();
    until("all keys are served", || {
        served(&brokers) == 10 * brokers.len()
    });
    brokers
}

fn served(brokers: &[Channel]) -> usize {
    brokers.iter().map(|channel| channel.served().len()).sum()
}

#[test]
#[ignore = "figures"]
fn takeover_from_16_of_48_brokers_with_slow_commits() {
    let server = Postgres::start();
    server.restart_with("max_connections = 300\nfsync = on\ncommit_siblings = 0");
    let mut brokers = fleet(48, || server.url());
    server.set("commit_delay", "30000");
    // The leader is among the dead.
    brokers.sort_by_key(|channel| channel.status().epoch.is_some());
    let dead = brokers.split_off(32);
    let sessions = || Vec::from_iter(brokers.iter().map(|channel| channel.status().session));
    let (before, killed) = (sessions(), BootClock.now());
    std::thread::scope(|scope| {
        dead.into_iter()
            .for_each(|channel| _ = scope.spawn(|| drop(channel)))
    });
    until("all keys are served", || served(&brokers) == 480);
    let time = BootClock.now().since(killed);
    let lost = sessions()
        .into_iter()
        .zip(before)
        .filter(|(now, then)| now != then);
    let what = "16 of 48 brokers killed, commits of 30 ms";
    println!(
        "\n| {what} | all keys served after {time:.1?}; {} other sessions lost |",
        lost.count()
    );
}

#[test]
#[ignore = "figures"]
fn writes_after_a_lossless_switchover() {
    let (primary, runtime) = (Postgres::start(), tokio::runtime::Runtime::new().unwrap());
    primary.script("create table data (value int)");
    primary.connect(options());
    primary.admin("select deedbook.declare_lossless()");
    let standby = primary.synchronous_standby();
    let url = url(&[primary.port, standby.port]);
    let store = runtime
        .block_on(FencedStore::connect(&url, Options::default()))
        .unwrap();
    let channel = runtime
        .block_on(store.join::<()>(broker(0)))
        .unwrap()
        .start()
        .unwrap();
    assert!(channel.wait_ready(PATIENCE));
    let namespace = "a/b".parse().unwrap();
    channel
        .ensure_namespace(&namespace, None)
        .wait_result()
        .unwrap();
    let write = async || {
        let Route::Here(served) = channel.route_key(&namespace, 0) else {
            let _ = channel
                .route_key_within(&namespace, 0, Duration::from_millis(10))
                .await;
            return None;
        };
        let transaction = store.begin(&served).await.ok()?;
        transaction
            .batch_execute("insert into data values (1)")
            .await
            .ok()?;
        transaction.commit().await.ok().map(|()| served.fence())
    };
    let fence = eventually("a write succeeds", || runtime.block_on(write()));
    primary.stop();
    // Long enough for two heartbeats to fail.
    pass(Duration::from_secs(7));
    standby.admin("select pg_promote()");
    let promoted = BootClock.now();
    assert_eq!(
        eventually("a write succeeds", || runtime.block_on(write())),
        fence
    );
    let time = BootClock.now().since(promoted);
    println!("\n| lossless switchover of 7 s | a write succeeds {time:.1?} after the promotion |");
}

#[test]
#[ignore = "figures"]
fn failover_from_a_silent_primary() {
    let (primary, is_silent) = (Postgres::start(), Arc::default());
    let standby = primary.synchronous_standby();
    let brokers = fleet(3, || url(&[relay(primary.port, &is_silent), standby.port]));
    let sessions = || brokers.iter().map(|channel| channel.status().session);
    let newest = sessions().max().unwrap();
    is_silent.store(true, SeqCst);
    primary.crash();
    standby.admin("select pg_promote()");
    let promoted = BootClock.now();
    until("all keys are served again", || {
        sessions().all(|session| session > newest) && served(&brokers) == 30
    });
    let time = BootClock.now().since(promoted);
    println!(
        "\n| failover from a silent primary | all keys served {time:.1?} after the promotion |"
    );
}

#[test]
#[ignore = "figures"]
fn idle_brokers_under_a_snapshot_of_one_day() {
    let server = Postgres::start();
    server.restart_with("max_connections = 200\nshared_buffers = 128MB");
    let _brokers = fleet(30, || server.url());
    let cpu_nanos = || {
        let pids = server.admin("select pid from pg_stat_activity where usename = 'app'");
        let read = |pid| std::fs::read_to_string(format!("/proc/{pid}/schedstat")).ok();
        let nanos = |stat: String| stat.split(' ').next()?.parse::<f64>().ok();
        pids.lines().filter_map(read).filter_map(nanos).sum::<f64>()
    };
    let percent = || {
        pass(Duration::from_secs(12));
        let (before, began) = (cpu_nanos(), BootClock.now());
        pass(Duration::from_secs(15));
        (cpu_nanos() - before) / BootClock.now().since(began).as_secs_f64() / 1e7
    };
    let fresh = percent();
    println!(
        "\n| connections of an idle broker | {} |",
        server.connections("true") as f64 / 30.0
    );
    let _report = server.hold(OLD_SNAPSHOT);
    age(&server, 86_400 * 3 / 10);
    let what = "server CPU for 30 idle brokers";
    println!(
        "| {what} | {fresh:.1} % of a core; {:.1} % under a day's dead rows |",
        percent()
    );
}

/// The time from the end of a broker's session until two others serve its 1,000 bundles.
fn takeover(server: &Postgres, has_claims: bool) -> Duration {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let schema = format!("run_{}", BootClock.now().nanos());
    let url = format!("{}?schema={schema}", server.url());
    let start = |number| {
        let builder = if has_claims {
            let store = runtime
                .block_on(FencedStore::connect(&url, options()))
                .unwrap();
            runtime.block_on(store.join(broker(number))).unwrap()
        } else {
            Channel::join(connect(&url, options()), broker(number))
        };
        let channel = builder.start().unwrap();
        assert!(channel.wait_ready(PATIENCE));
        channel
    };
    let victim = start(0);
    let namespace = "a/b".parse().unwrap();
    let cuts = Cuts::even(KeyRange::FULL, 1_000);
    victim
        .ensure_namespace(&namespace, cuts)
        .wait_result()
        .unwrap();
    victim.place_namespace(&namespace).wait().unwrap();
    until("it serves all bundles", || victim.served().len() == 1_000);
    let survivors = [1, 2].map(start);

    drop(victim);
    assert_eq!(served(&survivors), 0);
    server.admin(&format!(
        "select {schema}.leave(token, 'expired', null) from {schema}.sessions where broker = '{}'",
        broker(0)
    ));
    let expired = BootClock.now();
    until("the others serve them", || served(&survivors) == 1_000);
    BootClock.now().since(expired)
}

#[test]
#[ignore = "figures"]
fn takeover_of_1000_bundles_with_and_without_claims() {
    let server = Postgres::start();
    server.restart_with("fsync = on\ncommit_siblings = 0\ncommit_delay = 9000");
    let both = |_| (takeover(&server, false), takeover(&server, true));
    let (without, with) = (0..5).map(both).unzip();
    println!(
        "\n| takeover of 1,000 bundles, commits of 9 ms | {:.2?} without claims; {:.2?} with them |",
        median(without),
        median(with)
    );
}
