//! Makes sure that a gRPC client gets a status.

use crate::body::Body;
use crate::responses::Reason;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, TRAILER};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use std::convert::identity;

const STATUS_TRAILERS: &str = "grpc-status, grpc-message, grpc-status-details-bin";

const INVALID_ARGUMENT: u16 = 3;
const UNAVAILABLE: u16 = 14;

/// The gRPC status codes that count as a failure of the server: `CANCELLED`, with which tonic
/// reports a timeout, and those that correspond to HTTP's 5xx (`UNKNOWN`, `DEADLINE_EXCEEDED`,
/// `UNIMPLEMENTED`, `INTERNAL`, `UNAVAILABLE` and `DATA_LOSS`).
const SERVER_ERRORS: [&str; 7] = ["1", "2", "4", "12", "13", "14", "15"];

const ESCAPED_IN_MESSAGE: &AsciiSet = &CONTROLS.add(b'%');

/// Declares the status trailers of a gRPC response, and removes its length. Over HTTP/1.1, hyper
/// sends only the declared trailers, and only after a body of unknown length.
pub(crate) fn declare_trailers(mut response: Response<Body>) -> Response<Body> {
    // A response without a body has its status in the headers.
    if !is_grpc(response.headers()) || response.is_end_stream() {
        return response;
    }
    let headers = response.headers_mut();
    // The owner has already declared them in a response that this broker passes on.
    if !headers
        .get_all(TRAILER)
        .iter()
        .any(|names| names == STATUS_TRAILERS)
    {
        headers.append(TRAILER, HeaderValue::from_static(STATUS_TRAILERS));
    }
    headers.remove(CONTENT_LENGTH);
    // This drops the size hint.
    response.map(|body| Body::new(body.map_frame(identity)))
}

/// Converts an error response of the layer to a gRPC status in the headers. Otherwise tonic would
/// try to decode the error's text as a message.
pub(crate) fn translate_error(response: &mut Response<Body>) {
    let Some(Reason(reason)) = response.extensions_mut().remove() else {
        return;
    };
    let code = match response.status() {
        StatusCode::BAD_REQUEST => INVALID_ARGUMENT,
        _ => UNAVAILABLE,
    };
    // gRPC requires this even for an error. Peers recognise a refusal by its header alone.
    *response.status_mut() = StatusCode::OK;
    *response.body_mut() = Body::default();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    set_status(headers, code, &reason);
}

/// Returns trailers with the status `UNAVAILABLE`, to end a response that was cut short.
pub(crate) fn unavailable(reason: &str) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    set_status(&mut trailers, UNAVAILABLE, reason);
    Frame::trailers(trailers)
}

fn set_status(headers: &mut HeaderMap, code: u16, reason: &str) {
    headers.insert("grpc-status", code.into());
    let message = utf8_percent_encode(reason, ESCAPED_IN_MESSAGE).to_string();
    if let Ok(message) = message.try_into() {
        headers.insert("grpc-message", message);
    }
}

/// Returns whether the `grpc-status` in these headers or trailers is one of [`SERVER_ERRORS`]. The
/// HTTP status of such a response is still 200.
pub(crate) fn is_server_error(headers: &HeaderMap) -> bool {
    const STATUS: HeaderName = HeaderName::from_static("grpc-status");
    let status = headers.get(STATUS);
    status.is_some_and(|status| SERVER_ERRORS.iter().any(|error| status == error))
}

/// Returns whether the content type is gRPC. gRPC-Web does not count, because it has its status in
/// the body.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE);
    let rest = kind.and_then(|kind| kind.as_bytes().strip_prefix(b"application/grpc"));
    matches!(rest, Some([] | [b'+' | b';', ..]))
}
