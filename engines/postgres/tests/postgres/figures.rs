//! The cost of fencing claims in a takeover. docs/performance.md has the command and its results.

use deedbook::clock::{BootClock, Clock};
use deedbook::testing::conformance::broker;
use deedbook::{Channel, Cuts, KeyRange};
use deedbook_postgres::FencedStore;
use deedbook_test_support::postgres::{Postgres, connect, options};
use deedbook_test_support::{TIMEOUT, until};
use std::time::Duration;

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

fn served(brokers: &[Channel]) -> usize {
    brokers.iter().map(|channel| channel.served().len()).sum()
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
        assert!(channel.wait_ready(TIMEOUT));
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
#[ignore = "a measurement; docs/performance.md has the command"]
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
