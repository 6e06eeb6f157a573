//! Figures that need no comparison with etcd.
//!
//! ```sh
//! cargo test --profile bench -p deedbook-postgres figures -- \
//!     --ignored --nocapture --test-threads 1
//! ```

use crate::counter::World;
use crate::fencing::serve;
use crate::server::{Postgres, eventually, options, pass};
use deedbook::clock::{BootClock, Clock};
use deedbook_postgres::FencedStore;
use deedbook_postgres::tokio_postgres::{Client, types::Type};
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
    let (plain, guarded) = runtime.unwrap().block_on(async {
        let store = FencedStore::connect(&server.url(), options())
            .await
            .unwrap();
        store.claim(served.bundle(), served.fence()).await.unwrap();
        let connection = store.connection().await.unwrap();
        let (mut plain, mut guarded) = (Vec::new(), Vec::new());
        for id in (1..=1_000).cycle().take(3_000) {
            let began = BootClock.now();
            connection.batch_execute("begin").await.unwrap();
            update(&connection, id).await;
            connection.batch_execute("commit").await.unwrap();
            let between = BootClock.now();
            let transaction = store.begin(&served).await.unwrap();
            update(&transaction, id).await;
            transaction.commit().await.unwrap();
            plain.push(between.since(began));
            guarded.push(BootClock.now().since(between));
        }
        (median(plain), median(guarded))
    });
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
            by_others.map(|ack| ack.1).find(|at| *at > killed)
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
