//! The traffic of an idle follower among 10 and among 100 brokers (benches/README.md).
//!
//! Numbers on the command line replace these sizes.

use deedbook::clock::{BootClock, Clock};
use deedbook::planner::LoadReport;
use deedbook::{Channel, Cuts, HookError, KeyRange, Strategy};
use deedbook_postgres::Options;
use deedbook_test_support::postgres::{Postgres, connect, url};
use deedbook_test_support::{Proxy, sleep};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const BUNDLES_PER_BROKER: u32 = 10;

/// Five times the usual rate, so that a minute has enough reports to average over.
const REPORT_INTERVAL: Duration = Duration::from_secs(6);
const REPORTS: u32 = 10;

fn main() -> Result<(), HookError> {
    // `cargo test --all-targets` only builds it.
    if std::env::args().any(|argument| argument == "--bench") {
        let mut sizes = Vec::from_iter(std::env::args().filter_map(|it| it.parse().ok()));
        if sizes.is_empty() {
            sizes = vec![10, 100];
        }
        sizes.into_iter().try_for_each(measure)?;
    }
    Ok(())
}

fn measure(count: u32) -> Result<(), HookError> {
    let server = Postgres::start();
    server.restart_with("max_connections = 700");
    let proxy = Proxy::start(server.port);
    let queries = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&queries);
    proxy.filter_requests(move |request| {
        // Each call of the engine is one simple query, and waits for its answer.
        counted.fetch_add(request.starts_with(b"Q\0").into(), Ordering::Relaxed);
        ControlFlow::Continue(())
    });

    let mut brokers = Vec::new();
    for number in 1..=count {
        // The first broker leads, and the last is measured.
        let port = if number == count {
            proxy.port()
        } else {
            server.port
        };
        brokers.push(start(port, number)?);
    }
    let leader = brokers.first().ok_or("no brokers")?;
    let namespace = "shop/carts".parse()?;
    let cuts = Cuts::even(KeyRange::FULL, count * BUNDLES_PER_BROKER);
    leader.ensure_namespace(&namespace, cuts).wait_result()?;
    leader.place_namespace(&namespace).wait()?;
    report(&brokers, 2);

    let totals = || {
        [
            ("bytes received", proxy.response_bytes()),
            ("bytes sent", proxy.request_bytes()),
            ("queries", queries.load(Ordering::Relaxed)),
        ]
    };
    let began = BootClock.now();
    let before = totals();
    report(&brokers, REPORTS);
    let seconds = BootClock.now().since(began).as_secs_f64();
    for ((what, before), (_, after)) in before.into_iter().zip(totals()) {
        println!(
            "{count} brokers: {:.1} {what} per second",
            (after - before) as f64 / seconds
        );
    }
    assert!(
        brokers.iter().all(Channel::is_ready),
        "the machine is overloaded"
    );
    Ok(())
}

fn start(port: u16, number: u32) -> Result<Channel, HookError> {
    let cluster = connect(&url(&[port]), Options::default());
    let name = format!("broker-{number}");
    let builder = Channel::join(cluster, name.parse()?).address(format!("{name}.brokers:8080"));
    let channel = builder.balance(Strategy::Avg).start()?;
    channel.ready().wait()?;
    Ok(channel)
}

fn report(brokers: &[Channel], times: u32) {
    for _ in 0..times {
        for broker in brokers {
            let amounts = broker.owned().into_iter().map(|bundle| (bundle, 1.0));
            broker.report(LoadReport::new().amounts("load", amounts));
        }
        sleep(REPORT_INTERVAL);
    }
}
