//! An HTTP service in several processes on one etcd: the owner of a bundle counts its requests.
//!
//! Set `ETCD` to the URL of an etcd server, and `BROKER` to the host and port to listen on.

use axum::http::{StatusCode, Uri, header::RETRY_AFTER};
use axum::response::{IntoResponse, Redirect, Response};
use deedbook::{AsyncHandler, BundleId, Channel, Cuts, Fence, HookError};
use deedbook::{Namespace, Route, Topic, balance::ByCount};
use deedbook_etcd::{EtcdCluster, Options};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::{env, error::Error, time::Duration};
use tokio::net::{TcpSocket, lookup_host};
use tokio::{runtime::Handle, signal::unix};

struct Counters;

impl AsyncHandler for Counters {
    type Value = AtomicU64;
    const CACHES_WRITES: bool = false;
    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<AtomicU64, HookError> {
        Ok(AtomicU64::new(0)) // a real service opens its store with the fence
    }
}

async fn count(broker: Channel<AtomicU64>, names: Namespace, uri: Uri) -> Response {
    let Ok(topic) = Topic::in_namespace(&names, uri.path()) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    match broker.route_within(&topic, Duration::from_secs(2)).await {
        Route::Here(count) => format!("{}\n", count.fetch_add(1, Relaxed) + 1).into_response(),
        Route::Elsewhere { broker } => {
            Redirect::temporary(&format!("http://{broker}{}", uri.path())).into_response()
        }
        Route::NotYet { retry_after, .. } => {
            let seconds = retry_after.as_secs_f64().ceil().to_string();
            (StatusCode::SERVICE_UNAVAILABLE, [(RETRY_AFTER, seconds)]).into_response()
        }
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let address = env::var("BROKER")?;
    let etcd = env::var("ETCD")?;
    let mut terminated = unix::signal(unix::SignalKind::terminate())?;
    // Bind before joining, so that a second copy fails without taking the name of the first.
    let local = lookup_host(&address).await?.next().ok_or("no address")?;
    let socket = if local.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.set_reuseaddr(true)?;
    socket.set_nodelay(true)?; // Connections inherit it. Without it, a small write can wait 40 ms.
    socket.bind(local)?;
    let options = Options::default().wait_for_servers(Duration::from_secs(120));
    let cluster = EtcdCluster::connect_on(Handle::current(), [etcd], options);
    let names = Namespace::new("shop/counts")?;
    let broker = Channel::join(cluster.result().await?, address.parse()?)
        .serves([names.clone()])
        .async_handler(Counters, Handle::current())
        .balance(ByCount::default())
        .start()?;
    broker.ready().await?;
    let parts = Cuts::bundles(16);
    broker.ensure_namespace(&names, parts).result().await?;

    let serving = broker.clone();
    let service = axum::Router::new().fallback(move |uri| count(serving, names, uri));
    let server = axum::serve(socket.listen(1024)?, service);
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let server = server.with_graceful_shutdown(async { _ = stopped.await });
    let server = tokio::spawn(server.into_future());

    // The server keeps running during `close`, and redirects clients to the next owners.
    terminated.recv().await;
    let report = broker.close(Duration::from_secs(10)).await;
    drop(stop);
    server.await??;
    Ok(report?.into_result()?)
}
