//! The HTTP interface. Any broker accepts a request, but its handler runs only at the owner.

use super::topics::{self, Topics};
use super::{Error, consumer, metrics};
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{ErrorResponse, IntoResponse};
use axum::routing::get;
use axum::{Extension, Router};
use deedbook::receive::MemoryLimit;
use deedbook::{Channel, Namespace, Served, Topic};
use deedbook_tower::RoutingLayer;
use percent_encoding::percent_decode_str;
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;

const MESSAGE_BYTES_MAX: usize = 64 * 1024;
const NAME_BYTES_MAX: usize = 200;

/// How long a request waits for an owner before it can be redirected. A handover takes far less.
/// Redirected clients must retry after a crash anyway, so they do not wait for a takeover.
const REDIRECT_TIMEOUT: Duration = Duration::from_secs(2);

/// What all requests to one broker share.
pub(super) struct App {
    pub(super) channel: Channel<Topics>,
    pub(super) routing: RoutingLayer<Topics>,
    pub(super) consumer_memory: MemoryLimit,
    /// Whether the namespace is known to exist.
    pub(super) has_started: AtomicBool,
}

pub(super) async fn bind(address: SocketAddr) -> Result<TcpListener, Error> {
    let listener = TcpListener::bind(address).await;
    listener.map_err(|error| format!("cannot listen on {address}: {error}").into())
}

pub(super) fn router(app: Arc<App>) -> Router {
    let topic = get(consume).post(publish).route_layer(app.routing.clone());
    Router::new()
        .route("/topics/{topic}", topic)
        .route("/ready", get(ready))
        .route("/metrics", get(export_metrics))
        .layer(DefaultBodyLimit::max(MESSAGE_BYTES_MAX))
        .with_state(app)
}

/// Creates the layer that takes each request for `/topics/{topic}` to the topic's owner.
pub(super) fn routing(
    channel: Channel<Topics>,
    namespace: Namespace,
    forward: bool,
) -> RoutingLayer<Topics> {
    let layer = RoutingLayer::new(channel, move |request| {
        let Some(name) = request.uri.path().strip_prefix("/topics/") else {
            return Ok(None);
        };
        // `Path` gives the handlers the decoded name, so that name must choose the owner.
        let name = percent_decode_str(name).decode_utf8_lossy();
        check_name("topic", &name)?;
        Ok(Some(Topic::in_namespace(&namespace, &name)?))
    });
    if forward {
        layer
    } else {
        layer.redirect().timeout(REDIRECT_TIMEOUT)
    }
}

/// `POST /topics/{topic}` stores the body, and answers with its offset.
///
/// A client that gets no answer cannot know whether its message was stored. If it sends the header
/// `Idempotency-Key`, it can safely retry: a topic stores only the first message with each key.
async fn publish(
    Extension(bundle): Extension<Served<Topics>>,
    Path(topic): Path<String>,
    headers: HeaderMap,
    body: String,
) -> Result<impl IntoResponse, ErrorResponse> {
    let key = idempotency_key(&headers).map_err(|why| (StatusCode::BAD_REQUEST, why + "\n"))?;
    let appended = topics::append(bundle, topic, key, body).await;
    let offset = appended.map_err(|error| {
        let reason = format!("the message may not have been stored: {error}\n");
        (
            StatusCode::SERVICE_UNAVAILABLE,
            [(RETRY_AFTER, "1")],
            reason,
        )
    })?;
    let answer = json!({ "offset": offset });
    Ok(([(CONTENT_TYPE, "application/json")], format!("{answer}\n")))
}

/// `GET /topics/{topic}?from=0&follow=true` streams messages, as one line of JSON each.
async fn consume(
    State(app): State<Arc<App>>,
    Path(topic): Path<String>,
    Query(cursor): Query<consumer::Cursor>,
    Extension(bundle): Extension<Served<Topics>>,
) -> impl IntoResponse {
    let body = consumer::start(bundle, topic, cursor, &app.consumer_memory);
    ([(CONTENT_TYPE, "application/x-ndjson")], body)
}

/// `GET /ready` tells a load balancer whether to send new clients here.
async fn ready(State(app): State<Arc<App>>) -> impl IntoResponse {
    if app.has_started.load(Ordering::Relaxed) && app.routing.readiness().is_success() {
        (StatusCode::OK, "ready\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    }
}

/// `GET /metrics` is for Prometheus.
async fn export_metrics(State(app): State<Arc<App>>) -> impl IntoResponse {
    let text = metrics::render(&app.channel.status());
    ([(CONTENT_TYPE, "text/plain; version=0.0.4")], text)
}

fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, String> {
    let Some(value) = headers.get("idempotency-key") else {
        return Ok(None);
    };
    let key = String::from_utf8_lossy(value.as_bytes()).into_owned();
    check_name("idempotency key", &key)?;
    Ok(Some(key))
}

fn check_name(what: &str, name: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "the {what} must be 1 to {NAME_BYTES_MAX} ASCII letters, digits, '-', '_' or '.'"
    ))
}
