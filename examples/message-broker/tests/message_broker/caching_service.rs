//! A service whose `release` cannot flush. The message broker has no cache, so it loses no writes.
//! This one also exports its metrics as src/channel/METRICS.md describes.

use super::process::Broker;
use axum::{Router, routing::get};
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Fence, HookError, Served};
use deedbook_test_support::postgres::{Postgres, connect, options};
use deedbook_test_support::{child_test, required_env};
use deedbook_tower::{RoutingLayer, Shutdown};
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::{net::TcpListener, runtime::Runtime};

/// Starts a broker whose `release` either `"fails"` or `"hangs"`.
pub(super) fn start(server: &Postgres, address: &str, release: &str) -> Broker {
    let mut command = child_test("caching_service::broker_process");
    command
        .env("DATABASE", server.url())
        .env("LISTEN", address)
        .env("RELEASE", release);
    Broker::spawn(&mut command)
}

struct Hooks;

impl AsyncHandler for Hooks {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }

    async fn release(&self, _: Served<()>, _: Option<BrokerId>) -> Result<(), HookError> {
        if required_env("RELEASE") == "hangs" {
            std::future::pending::<()>().await;
        }
        Err(std::io::Error::other("the disk is full").into())
    }
}

#[test]
#[ignore = "a child process of the tests of alerts"]
fn broker_process() {
    let address = required_env("LISTEN");
    let runtime = Runtime::new().unwrap();
    let cluster = connect(&required_env("DATABASE"), options());
    let channel = Channel::join(cluster, address.parse().unwrap())
        .async_handler(Hooks, runtime.handle().clone())
        .start()
        .unwrap();
    runtime.block_on(async {
        let signal = Shutdown::on_signal().unwrap();
        channel.ready().await.unwrap();
        let routing = RoutingLayer::new(channel.clone(), |_| Ok(None));

        let exporter = PrometheusBuilder::new().install_recorder().unwrap();
        let scrape = move || {
            channel.status().record();
            std::future::ready(exporter.render())
        };
        let app = Router::new().route("/metrics", get(scrape));

        let listener = TcpListener::bind(&address).await.unwrap();
        let server = axum::serve(listener, app).with_graceful_shutdown(routing.stopped());
        let server = tokio::spawn(server.into_future());
        println!("ready at http://{address}");
        let report = routing.shutdown(server, signal.await).await.unwrap();
        assert!(report.into_result().is_err());
    });
}
