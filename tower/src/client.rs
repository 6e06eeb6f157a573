//! The HTTP client between brokers.

use crate::body::Body;
use crate::connection::ProbedStream;
use http::Request;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::sync::Arc;
use std::time::Duration;
use tower::{BoxError, ServiceExt};

/// The timeout for connecting to a peer. It expires before the watchdog gives up on a silent peer.
/// A request to an unreachable host therefore fails with a connection error, which proves that it
/// did not run and can be retried.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long an idle connection stays in the pool. A hyper server may close one after 30 s, and if
/// it did so just as we sent a request, the outcome would be unknown.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

// TCP keepalive detects a failed network or a rebooted host within 30 s, even if the owner keeps
// its topic. `ProbedStream` covers the time in which data is unacknowledged.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(15);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_PROBES: u32 = 3;

/// The HTTP client that forwards requests, with the type of its connector erased.
#[derive(Clone)]
pub(crate) struct Forwarder(Arc<dyn Fn(Request<Body>) -> ResponseFuture + Send + Sync>);

impl Default for Forwarder {
    fn default() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_keepalive(Some(KEEPALIVE_IDLE));
        connector.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
        connector.set_keepalive_retries(Some(KEEPALIVE_PROBES));
        let probes = Arc::default();
        let connector = connector.map_result(move |stream| {
            let stream = ProbedStream::new(stream?.into_inner(), probes)?;
            Ok::<_, BoxError>(TokioIo::new(stream))
        });
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(connector);
        Self::new(client)
    }
}

impl Forwarder {
    pub(crate) fn new<C: Connect + Clone + Send + Sync + 'static>(client: Client<C, Body>) -> Self {
        Self(Arc::new(move |request| client.request(request)))
    }

    pub(crate) fn send(&self, request: Request<Body>) -> ResponseFuture {
        (self.0)(request)
    }
}
