//! The tower layer on brokers that serve through an outage of PostgreSQL.

use super::curl::request;
use axum::Router;
use deedbook::protocol::Config;
use deedbook::{BundleId, Channel, Cuts, Namespace, Topic};
use deedbook_test_support::postgres::{Postgres, options};
use deedbook_test_support::{TIMEOUT, free_address, until};
use deedbook_tower::{RoutingLayer, Shutdown, topic_from_path};
use std::time::Duration;
use tokio::{net::TcpListener, runtime::Runtime};

#[test]
fn brokers_that_still_serve_pass_their_probe_and_forward() {
    let database = Postgres::start();
    let runtime = Runtime::new().unwrap();
    let namespace = Namespace::new("demo/topics").unwrap();
    let names = ["lower", "upper", "empty"];
    let addresses = names.map(|_| free_address());
    let channels = [0, 1, 2].map(|index| {
        let mut config = Config::default();
        config.serve_in_doubt = 10 * TIMEOUT;
        let cluster = database.connect(options().session_ttl(Duration::from_secs(5)));
        let builder = Channel::join(cluster, names[index].parse().unwrap());
        let channel = builder
            .address(&addresses[index])
            .config(config)
            .start()
            .unwrap();
        assert!(channel.wait_ready(TIMEOUT));
        channel
    });
    let layers = channels
        .clone()
        .map(|channel| RoutingLayer::new(channel, topic_from_path(namespace.clone(), "/")));
    let [server, ..] = [0, 1, 2].map(|index| {
        let app = Router::new().fallback(async move || names[index]);
        let listener = runtime
            .block_on(TcpListener::bind(&addresses[index]))
            .unwrap();
        runtime.spawn(axum::serve(listener, app.layer(layers[index].clone())).into_future())
    });

    let last = &channels[2];
    last.ensure_namespace(&namespace, Cuts::bundles(2))
        .wait_result()
        .unwrap();
    for (range, name) in ["0x00000000_0x80000000", "0x80000000_0xffffffff"]
        .iter()
        .zip(names)
    {
        let bundle: BundleId = format!("{namespace}/{range}").parse().unwrap();
        last.on(&bundle)
            .assign(name.parse().unwrap())
            .wait_result()
            .unwrap();
    }
    let check_requests = || {
        for topic in ["a", "b", "c", "d"] {
            let key = Topic::in_namespace(&namespace, topic).unwrap().key();
            let owner = if key < 1 << 31 { "lower" } else { "upper" };
            for address in &addresses {
                assert_eq!(
                    request(&format!("http://{address}/{topic}"), &[]).body,
                    owner
                );
            }
        }
    };
    check_requests();

    database.stop();
    until("all leases have expired", || {
        !channels.iter().any(Channel::is_ready)
    });
    assert_eq!(
        layers.each_ref().map(RoutingLayer::readiness),
        [200, 200, 503]
    );
    check_requests();

    let closing = layers[0].clone();
    runtime.spawn(async move { closing.shutdown(server, Shutdown::default()).await });
    until("the probe fails", || layers[0].readiness() == 503);
    assert_eq!(channels[0].served().len(), 1);
}
