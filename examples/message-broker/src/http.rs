//! The HTTP interface. Any broker accepts a request, and redirects it unless it owns the topic.

use super::topics::{self, Topics};
use super::{Error, consumer, metrics};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use deedbook::receive::MemoryLimit;
use deedbook::{Channel, Namespace, Route, Served, Topic};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;

const MESSAGE_BYTES_MAX: usize = 64 * 1024;
const NAME_BYTES_MAX: usize = 200;

/// How long a request waits for its topic to get an owner. A handover takes far less, so clients
/// do not notice one.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(2);

/// What all requests to one broker share.
pub(super) struct App {
    pub(super) channel: Channel<Topics>,
    pub(super) namespace: Namespace,
    pub(super) consumer_memory: MemoryLimit,
    /// False during startup and shutdown.
    pub(super) wants_clients: AtomicBool,
}

pub(super) async fn bind(address: SocketAddr) -> Result<TcpListener, Error> {
    let listener = TcpListener::bind(address).await;
    listener.map_err(|error| format!("cannot listen on {address}: {error}").into())
}

pub(super) fn router(app: Arc<App>) -> Router {
    Router::new()
        .route("/topics/{topic}", get(consume).post(publish))
        .route("/ready", get(ready))
        .route("/metrics", get(export_metrics))
        .layer(DefaultBodyLimit::max(MESSAGE_BYTES_MAX))
        .with_state(app)
}

/// Returns the bundle of a topic if this broker owns it. A handover waits until the bundle is
/// dropped, so keep it until the request is done.
async fn route(app: &App, topic: &str, uri: &Uri) -> Result<Served<Topics>, Rejection> {
    check_name("topic", topic)?;
    let topic = Topic::in_namespace(&app.namespace, topic)
        .map_err(|error| Rejection::Invalid(error.to_string()))?;
    match app.channel.route_within(&topic, ROUTE_TIMEOUT).await {
        Route::Here(bundle) => Ok(bundle),
        Route::Elsewhere { broker } => {
            let members = app.channel.members();
            let address = members.address_of(&broker);
            let path = uri.path_and_query().map_or("/", |path| path.as_str());
            Err(Rejection::Redirect(format!("http://{address}{path}")))
        }
        Route::NotYet { why, retry_after } => Err(Rejection::Unavailable {
            reason: why.to_string(),
            retry_after,
        }),
    }
}

/// `POST /topics/{topic}` stores the body, and answers with its offset.
///
/// A client that gets no answer cannot know whether its message was stored. If it sends the header
/// `Idempotency-Key`, it can safely retry: a topic stores only the first message with each key.
async fn publish(
    State(app): State<Arc<App>>,
    Path(topic): Path<String>,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> Result<impl IntoResponse, Rejection> {
    let key = idempotency_key(&headers)?;
    let bundle = route(&app, &topic, &uri).await?;
    let appended = topics::append(bundle, topic, key, body).await;
    let offset = appended.map_err(|error| Rejection::Unavailable {
        reason: format!("the message may not have been stored: {error}"),
        retry_after: Duration::from_secs(1),
    })?;
    let answer = json!({ "offset": offset });
    Ok(([(CONTENT_TYPE, "application/json")], format!("{answer}\n")))
}

/// `GET /topics/{topic}?from=0&follow=true` streams messages, as one line of JSON each.
async fn consume(
    State(app): State<Arc<App>>,
    Path(topic): Path<String>,
    Query(cursor): Query<consumer::Cursor>,
    uri: Uri,
) -> Result<impl IntoResponse, Rejection> {
    let bundle = route(&app, &topic, &uri).await?;
    let body = consumer::start(bundle, topic, cursor, &app.consumer_memory);
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], body))
}

/// `GET /ready` tells a load balancer whether to send new clients here.
async fn ready(State(app): State<Arc<App>>) -> impl IntoResponse {
    if app.wants_clients.load(Ordering::Relaxed) && app.channel.is_ready() {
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

fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, Rejection> {
    let Some(value) = headers.get("idempotency-key") else {
        return Ok(None);
    };
    let key = String::from_utf8_lossy(value.as_bytes()).into_owned();
    check_name("idempotency key", &key)?;
    Ok(Some(key))
}

fn check_name(what: &str, name: &str) -> Result<(), Rejection> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(Rejection::Invalid(format!(
        "the {what} must be 1 to {NAME_BYTES_MAX} ASCII letters, digits, '-', '_' or '.'"
    )))
}

/// Why this broker does not serve a request.
enum Rejection {
    Invalid(String),
    /// Another broker owns the topic, and serves it at this URL.
    Redirect(String),
    Unavailable {
        reason: String,
        retry_after: Duration,
    },
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        match self {
            Self::Invalid(reason) => (StatusCode::BAD_REQUEST, reason + "\n").into_response(),
            // Status 307 makes the client repeat the method and the body.
            Self::Redirect(url) => Redirect::temporary(&url).into_response(),
            Self::Unavailable {
                reason,
                retry_after,
            } => {
                let headers = [(RETRY_AFTER, retry_after.as_secs_f64().ceil().to_string())];
                (StatusCode::SERVICE_UNAVAILABLE, headers, reason + "\n").into_response()
            }
        }
    }
}
