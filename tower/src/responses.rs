//! The responses that the layer creates itself.

use crate::body::Body;
use crate::headers::NOT_OWNER;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode, Uri};
use http_body_util::Full;
use std::fmt::Display;
use std::time::Duration;

/// The text of an error that the layer has created, for clients that need it in another form.
#[derive(Clone)]
pub(crate) struct Reason(pub(crate) String);

pub(crate) fn text(status: StatusCode, reason: impl Display) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(format!("{reason}\n")))));
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response.extensions_mut().insert(Reason(reason.to_string()));
    response
}

/// Creates the 503 response for a request that did not run. Its `Retry-After` is at least a second.
pub(crate) fn unavailable(reason: impl Display, retry_after: Duration) -> Response<Body> {
    let mut response = text(StatusCode::SERVICE_UNAVAILABLE, reason);
    let seconds = (retry_after.as_secs_f64().ceil() as u64).max(1);
    response.headers_mut().insert(RETRY_AFTER, seconds.into());
    response
}

/// A response extension that proves that a routing layer, and not a handler, has refused the
/// request. A service with several channels has nested layers, and an outer layer must pass on the
/// refusal of an inner one unchanged.
#[derive(Clone)]
struct Refusal;

pub(crate) fn not_owner() -> Response<Body> {
    refusal(unavailable(
        "this broker does not serve the topic",
        Duration::ZERO,
    ))
}

/// Marks a response as a refusal, which tells the forwarding peer that its request did not run.
pub(crate) fn refusal(mut response: Response<Body>) -> Response<Body> {
    let marker = HeaderValue::from_static("1");
    response.headers_mut().insert(&NOT_OWNER, marker);
    response.extensions_mut().insert(Refusal);
    response
}

/// Removes the [`NOT_OWNER`] header unless a routing layer has set it. Otherwise a handler that
/// echoes headers could be made to run twice.
pub(crate) fn remove_false_refusal<B>(response: &mut Response<B>) {
    if response.extensions().get::<Refusal>().is_none() {
        response.headers_mut().remove(&NOT_OWNER);
    }
}

/// Creates a redirect with status 307, which makes the client repeat the method and the body.
pub(crate) fn redirect(target: &Uri) -> Response<Body> {
    Response::builder()
        .status(StatusCode::TEMPORARY_REDIRECT)
        .header(LOCATION, target.to_string())
        .body(Body::default())
        .unwrap_or_else(|error| text(StatusCode::BAD_REQUEST, error))
}
