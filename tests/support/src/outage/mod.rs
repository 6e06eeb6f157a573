//! Outages of the engine under three broker processes, on either engine.

mod fixture;
pub mod service;

pub use fixture::Fixture;
pub use service::Writes;

use crate::cluster::Engine;
use crate::postgres::Postgres;
use crate::{Proxy, sleep};
use std::time::Duration;

/// The default session TTL of both engines.
pub const DEFAULT_TTL: Duration = Duration::from_secs(10);

/// The session TTL of the quick tests.
pub const SHORT_TTL: Duration = Duration::from_secs(4);

/// Stops the engine for `outage`, and checks that brokers with `serve_in_doubt` and their data
/// elsewhere keep serving every key.
pub fn serve_through<E: Engine>(ttl: Duration, outage: Duration, stop: fn(&E), start: fn(&E)) {
    let engine = E::start_server();
    let data = Postgres::start();
    let addresses = [(); 3].map(|()| engine.address());
    let mut fixture = Fixture::start(engine, ttl, addresses, Writes::StoredIn(data.url()));

    stop(&fixture.cluster.server);
    sleep(outage);
    fixture.await_from_all("in-doubt");
    fixture.await_writes();
    start(&fixture.cluster.server);
    fixture.await_from_all("confirmed");
    // A session that has not survived would end within this time.
    sleep(ttl);
    fixture.await_writes();

    assert_eq!(fixture.events("unserved"), [""; 0]);
    assert_eq!(fixture.events("acquire"), [""; 0]);
    fixture.stop_and_check(&data);
}

/// Cuts off the first broker, which reaches the engine through `network` and keeps serving. The
/// others take over, and only fencing keeps it from overwriting their data.
pub fn cut_off_one<E: Engine>(engine: E, ttl: Duration, network: &Proxy, its_address: String) {
    let data = Postgres::start();
    let addresses = [its_address, engine.address(), engine.address()];
    let mut fixture = Fixture::start(engine, ttl, addresses, Writes::StoredIn(data.url()));

    network.hold(true);
    fixture.await_for_bundles_of_first("fenced");
    fixture.await_writes();
    network.hold(false);
    fixture.await_event("confirmed 0");
    fixture.await_writes();
    fixture.stop_and_check(&data);
}
