//! The guarantees of every engine, directly and through PgBouncer in transaction mode.

use deedbook::testing::conformance::Subject;
use deedbook_test_support::postgres::{Postgres, connect, options};
use deedbook_test_support::{Process, sleep};
use std::time::Duration;

fn subject(server: Postgres, pooler: Option<Process>, url: String, ttl_seconds: u64) -> Subject {
    let cluster = connect(
        &url,
        options().session_ttl(Duration::from_secs(ttl_seconds)),
    );
    Subject::new(cluster.log(), cluster.registry(), sleep)
        .with_connections(move || connect(&url, options()).log())
        .with_outages(move |time| {
            // The pooler lives as long as the server.
            let _ = &pooler;
            server.stop();
            sleep(time);
            server.run();
        })
}

fn direct(ttl_seconds: u64) -> Subject {
    let server = Postgres::start();
    let url = server.url();
    subject(server, None, url, ttl_seconds)
}

fn pooled(ttl_seconds: u64) -> Subject {
    let server = Postgres::start();
    let (pooler, url) = server.pooler();
    subject(server, Some(pooler), url, ttl_seconds)
}

mod direct {
    deedbook::conformance_tests!(|| super::direct(3_600), || super::direct(5));
}

mod pooled {
    deedbook::conformance_tests!(|| super::pooled(3_600), || super::pooled(5));
}
