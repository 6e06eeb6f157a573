//! The promises of every engine, directly and through PgBouncer in transaction mode.

use crate::server::{Postgres, Process, connect, options, pass};
use deedbook::testing::conformance::Subject;
use std::time::Duration;

fn subject(server: Postgres, pooler: Option<Process>, url: String) -> Subject {
    let cluster = connect(&url, options().session_ttl(Duration::from_secs(4)));
    Subject::new(cluster.log(), cluster.registry(), pass)
        .with_connections(move || connect(&url, options()).log())
        .with_outages(move |time| {
            // The pooler lives as long as the server.
            let _ = &pooler;
            server.stop();
            pass(time);
            server.run();
        })
}

mod direct {
    deedbook::conformance_tests!(|| {
        let server = super::Postgres::start();
        let url = server.url();
        super::subject(server, None, url)
    });
}

mod pooled {
    deedbook::conformance_tests!(|| {
        let server = super::Postgres::start();
        let (pooler, url) = server.pooler();
        super::subject(server, Some(pooler), url)
    });
}
