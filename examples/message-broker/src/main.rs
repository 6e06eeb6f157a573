//! A message broker on tokio and axum. Clients publish to topics and consume them over HTTP.
//! deedbook gives each topic one owner, and moves topics from busy brokers to idle ones.
//!
//! Without arguments it runs three brokers that keep their messages in memory. Any of them
//! redirects a request to the owner of its topic, or forwards it with `--forward`:
//!
//! ```sh
//! cargo run -p message-broker
//! curl -L 127.0.0.1:8081/topics/orders -d 'two apples'
//! curl -L 127.0.0.1:8082/topics/orders
//! ```
//!
//! With the address of a PostgreSQL database, it is one broker of the cluster in that database.
//!
//! Read `broker.rs` first, which joins and leaves the cluster. `http.rs` routes requests,
//! `topics.rs` opens bundles and appends to their topics, `consumer.rs` delivers messages, and
//! `store` keeps them safe from stale owners. `logging.rs` and `metrics.rs` are for operators.

mod broker;
mod consumer;
mod database;
mod http;
mod logging;
mod metrics;
mod settings;
mod store;
mod topics;

use broker::Broker;
use clap::Parser;
use deedbook::Cluster;
use deedbook_postgres::Options;
use deedbook_tower::Shutdown;
use settings::Settings;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use store::{MemoryStore, Store};

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> ExitCode {
    match run(Settings::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Serves until the process is asked to stop.
async fn run(settings: Settings) -> Result<(), Error> {
    let _log = logging::init()?;
    let mut stop_requested = Box::pin(Shutdown::on_signal()?);
    let start = async {
        match &settings.database {
            Some(url) => Ok(vec![start_on_postgres(url, &settings).await?]),
            None => start_in_memory(&settings).await,
        }
    };
    let brokers = tokio::select! {
        started = start => started?,
        _ = &mut stop_requested => return Ok(()),
    };

    // A broker ends by itself only after a panic. Exit then, so that the supervisor restarts it.
    let any_ended = futures_util::future::select_all(brokers.iter().map(Broker::ended));
    let mut shutdown = tokio::select! {
        shutdown = stop_requested => shutdown,
        _ = any_ended => return Err("the broker has ended unexpectedly".into()),
    };
    // A cluster in memory ends with this process, so a load balancer has nowhere else to turn.
    if settings.database.is_none() {
        shutdown.delay = Duration::ZERO;
    }
    tracing::info!(delay = ?shutdown.delay, "received a signal; shutting down");
    for broker in brokers {
        broker.stop(shutdown).await?;
    }
    Ok(())
}

/// Starts one broker. The database holds both the cluster's ownership log and the messages.
async fn start_on_postgres(url: &str, settings: &Settings) -> Result<Broker, Error> {
    let options = Options::default().session_ttl(settings.session_ttl);
    let (store, cluster) = database::connect(url, &options).await?;
    let store = Store::Postgres(store);
    // Bind after that wait, because peers may still forward requests to this address. Bind before
    // joining, so that a second copy fails without taking over the name of the first.
    let listener = http::bind(settings.listen).await?;
    Broker::start(cluster.into(), Arc::new(store), listener, settings).await
}

/// Starts three brokers on consecutive ports.
async fn start_in_memory(settings: &Settings) -> Result<Vec<Broker>, Error> {
    let cluster = Cluster::memory();
    let store = Arc::new(Store::Memory(MemoryStore::default()));
    let mut address = settings.listen;
    let mut brokers = Vec::new();
    for _ in 0..3 {
        let listener = http::bind(address).await?;
        brokers.push(Broker::start(cluster.clone(), store.clone(), listener, settings).await?);
        // Port 0 asks the system for a free port each time.
        if address.port() != 0 {
            address.set_port(address.port().saturating_add(1));
        }
    }
    Ok(brokers)
}
