//! One attempt to send a request to a peer.

use crate::body::Body;
use crate::headers::{self, NOT_OWNER};
use crate::replay::Recording;
use crate::responses;
use crate::watchdog::Watchdog;
use http::request::Parts;
use http::{Request, Response, StatusCode, Uri, Version};
use http_body::Body as _;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// Shorter than the watchdog's wait, so that a request for a lost host is known not to have run.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// Shorter than the 30 s after which a hyper server may close an idle connection. If it did that
/// just as we sent a request, the outcome would be unknown.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Detects a host that has rebooted, and whose new broker owns the same topic.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);

/// An HTTP client with any connector.
#[derive(Clone)]
pub(crate) struct Forwarder(Arc<dyn Fn(Request<Body>) -> ResponseFuture + Send + Sync>);

pub(crate) enum Attempt {
    /// The request must not be sent again.
    Final(Response<Body>),
    /// The request certainly did not run.
    Refused { reason: String, body: Body },
}

impl Default for Forwarder {
    fn default() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_keepalive(Some(TCP_KEEPALIVE));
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

    pub(crate) async fn send(
        &self,
        url: Uri,
        head: &Parts,
        body: Body,
        mut watchdog: Watchdog,
    ) -> Attempt {
        let has_known_length = body.is_end_stream() || body.size_hint().exact().is_some();
        let (recording, body) = Recording::start(body);
        let mut request = Request::new(body);
        *request.method_mut() = head.method.clone();
        *request.uri_mut() = url;
        *request.headers_mut() = headers::for_peer(head, has_known_length);

        let result = tokio::select! {
            biased;
            result = (self.0)(request) => result,
            () = &mut watchdog => {
                let reason = "the owner lost the topic and did not respond";
                return unknown(recording, StatusCode::GATEWAY_TIMEOUT, reason);
            }
        };
        match result {
            Ok(response) if response.headers().contains_key(&NOT_OWNER) => {
                // The connection is reused only if the response is read.
                Body::new(response.into_body()).discard();
                refused(recording, "the last known owner does not serve the topic")
            }
            Ok(mut response) => {
                headers::remove_hop_by_hop(response.headers_mut());
                // The server chooses the version, as it does for the response of a handler.
                *response.version_mut() = Version::default();
                Attempt::Final(response.map(|body| watchdog.watch(Body::new(body))))
            }
            Err(error) if error.is_connect() => {
                let reason = format!("cannot connect to the owner: {}", root_cause(&error));
                refused(recording, &reason)
            }
            Err(error) => {
                let reason = format!("forwarding to the owner failed: {}", root_cause(&error));
                unknown(recording, StatusCode::BAD_GATEWAY, &reason)
            }
        }
    }
}

fn refused(recording: Recording, reason: &str) -> Attempt {
    let Some(body) = recording.rewind() else {
        let reason = format!("{reason}, and the body is too large to send again");
        return Attempt::Final(responses::unavailable(reason, Duration::ZERO));
    };
    let reason = reason.to_owned();
    Attempt::Refused { reason, body }
}

fn unknown(recording: Recording, status: StatusCode, reason: &str) -> Attempt {
    if let Some(body) = recording.rewind() {
        body.discard();
    }
    let reason = format!("{reason}; the request may have run");
    Attempt::Final(responses::text(status, reason))
}

fn root_cause(error: &dyn Error) -> String {
    match error.source() {
        Some(source) => root_cause(source),
        None => error.to_string(),
    }
}
