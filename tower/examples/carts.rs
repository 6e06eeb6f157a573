//! Shopping carts in memory. Set `ADDRESS` to the host and port to listen on.

use axum::routing::{get, post};
use axum::serve::ListenerExt;
use axum::{Extension, Router};
use deedbook::{AsyncHandler, BundleId, Channel, Cluster, Fence, HookError, Served, Topic};
use deedbook::{Cuts, Namespace, protocol::Config};
use deedbook_tower::{RoutingLayer, Shutdown, topic_from_path};
use std::{collections::HashMap, time::Duration};
use tokio::{net::TcpListener, runtime::Handle, sync::Mutex};

/// The carts of one bundle.
type Carts = Mutex<HashMap<Topic, Vec<String>>>;

struct Hooks;

impl AsyncHandler for Hooks {
    type Value = Carts;

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<Carts, HookError> {
        Ok(Carts::default()) // A real service loads them from its storage.
    }
}

/// Adds an item to a cart. This handler runs only on the broker that owns the cart.
async fn add(carts: Extension<Served<Carts>>, user: Extension<Topic>, item: String) -> String {
    let mut carts = carts.lock().await;
    let cart = carts.entry(user.0).or_default();
    cart.push(item);
    format!("{cart:?}\n")
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), HookError> {
    let address = std::env::var("ADDRESS").map_err(|_| "set ADDRESS to HOST:PORT")?;
    let listener = TcpListener::bind(&address).await?;

    let mut config = Config::default();
    config.request_grace = Duration::from_secs(10); // Longer than the slowest request.

    // For several processes, use a cluster on PostgreSQL or etcd.
    let channel = Channel::join(Cluster::memory(), address.parse()?)
        .config(config)
        .async_handler(Hooks, Handle::current())
        .balance_by_cpu()
        .start()?;
    channel.ready().await?;
    let namespace = Namespace::new("shop/carts")?;
    let cuts = Cuts::bundles(64);
    channel.ensure_namespace(&namespace, cuts).result().await?;

    let routing = RoutingLayer::new(channel, topic_from_path(namespace, "/carts"));
    let probe = routing.clone();
    let app = Router::new()
        .route("/carts/{user}", post(add))
        .route("/ready", get(async move || probe.readiness()))
        .layer(routing.clone());
    // Without TCP_NODELAY, a forwarded response can wait 40 ms for an acknowledgement.
    let listener = listener.tap_io(|socket| _ = socket.set_nodelay(true));
    let server = axum::serve(listener, app).with_graceful_shutdown(routing.stopped());
    let server = tokio::spawn(server.into_future());

    let shutdown = Shutdown::on_signal()?.await;
    Ok(routing.shutdown(server, shutdown).await?.into_result()?)
}
