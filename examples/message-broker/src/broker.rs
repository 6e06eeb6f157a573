//! The life of one broker: it joins the cluster, serves HTTP, and hands its topics over at the end.

use super::Error;
use super::http::{self, App};
use super::settings::Settings;
use super::store::Store;
use super::topics::Hooks;
use axum::serve::ListenerExt;
use deedbook::pending::Pending;
use deedbook::planner::LoadReport;
use deedbook::receive::MemoryLimit;
use deedbook::{Channel, Cluster, Cuts, Namespace};
use deedbook_tower::Shutdown;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

const NAMESPACE: &str = "demo/topics";

/// Topics are hashed into this many bundles. A bundle is the unit that moves between brokers, so
/// there should be many more bundles than brokers.
const BUNDLES: u32 = 64;

/// The queues of all consumers shrink when they approach this many bytes together.
const CONSUMER_MEMORY: u64 = 64 * 1024 * 1024;

/// A running broker.
pub(super) struct Broker {
    app: Arc<App>,
    server: JoinHandle<io::Result<()>>,
}

impl Broker {
    /// Joins the cluster, and returns once the broker accepts messages.
    pub(super) async fn start(
        cluster: Cluster,
        store: Arc<Store>,
        listener: TcpListener,
        settings: &Settings,
    ) -> Result<Self, Error> {
        let address = advertised_address(&listener, settings)?;
        let name = match &settings.name {
            Some(name) => name.clone(),
            None => address.parse()?,
        };
        let namespace = Namespace::new(NAMESPACE)?;
        let mut builder = Channel::join(cluster, name)
            .address(&address)
            .serves([namespace.clone()])
            .async_handler(Hooks { store }, Handle::current())
            .balance_by_cpu();
        if let Some(factor) = settings.speedup {
            builder = builder.speed_up_balancing(factor);
        }
        let channel = builder.start()?;
        channel.report(capacity(settings));

        let app = Arc::new(App {
            routing: http::routing(channel.clone(), namespace.clone(), settings.forward),
            channel,
            consumer_memory: MemoryLimit::new(CONSUMER_MEMORY),
            has_started: AtomicBool::new(false),
        });

        // Without TCP_NODELAY, a forwarded response can wait 40 ms for an acknowledgement.
        let listener = listener.tap_io(|socket| _ = socket.set_nodelay(true));
        // The server starts first, so that it answers probes while the broker joins.
        let server = axum::serve(listener, http::router(app.clone()));
        let server = server.with_graceful_shutdown(app.routing.stopped());
        let server = tokio::spawn(server.into_future());

        // The first broker creates the namespace. Each bundle gets an owner at its first request.
        app.channel.ready().await?;
        let cuts = Cuts::bundles(BUNDLES);
        let created = app.channel.ensure_namespace(&namespace, cuts);
        created.result().await?;

        app.has_started.store(true, Ordering::Relaxed);
        println!("ready at http://{address}");
        Ok(Self { app, server })
    }

    /// Completes when the broker has left the cluster.
    pub(super) fn ended(&self) -> Pending<()> {
        self.app.channel.closed()
    }

    /// Hands all bundles over to the other brokers, and finishes the requests in flight.
    pub(super) async fn stop(self, shutdown: Shutdown) -> Result<(), Error> {
        let report = self.app.routing.shutdown(self.server, shutdown).await?;
        Ok(report.into_result()?)
    }
}

fn advertised_address(listener: &TcpListener, settings: &Settings) -> Result<String, Error> {
    let local = listener.local_addr()?;
    match &settings.advertise {
        Some(address) => Ok(address.clone()),
        None if local.ip().is_unspecified() => {
            let advice = "listen on one IP address, or set --advertise";
            Err(format!("other hosts cannot reach this broker at {local}; {advice}").into())
        }
        None => Ok(local.to_string()),
    }
}

/// Returns a report that states the broker's capacity, if a flag sets one. By default, the capacity
/// is the whole CPU quota. deedbook measures the load itself.
fn capacity(settings: &Settings) -> LoadReport {
    let mut report = LoadReport::new();
    if let Some(millicores) = settings.cpu_millicores {
        report = report.limit("cpu", f64::from(millicores) / 1000.0);
    }
    if let Some(rate) = settings.messages_per_second {
        report = report.limit("load", f64::from(rate));
    }
    report
}
