//! The headers that brokers add and remove.

use http::header::{
    CONNECTION, CONTENT_LENGTH, HOST, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, TE,
    TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};

// Brokers of different releases exchange these two, so keep them stable.
/// The header that marks a request as already forwarded, so that it is not forwarded again. It
/// grants no privilege, so a client gains nothing by forging it.
pub(crate) static FORWARDED: HeaderName = HeaderName::from_static("deedbook-forwarded");
/// Marks the response to a forwarded request that did not run.
pub(crate) static NOT_OWNER: HeaderName = HeaderName::from_static("deedbook-not-owner");

static HOP_BY_HOP: [HeaderName; 8] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// Returns the headers with which a request is forwarded to its owner.
pub(crate) fn for_peer(request: &Parts, has_known_length: bool) -> HeaderMap {
    let mut headers = request.headers.clone();
    remove_hop_by_hop(&mut headers);
    headers.insert(&FORWARDED, HeaderValue::from_static("1"));
    // Trailers are passed on, so this hop accepts them if the client does.
    if accepts_trailers(request) {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    // Without this, hyper would omit such a body from a GET request.
    if !has_known_length {
        headers.remove(CONTENT_LENGTH);
        headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    // HTTP/2 has the host in the URI, where the peer's address replaces it.
    if let Some(authority) = request.uri.authority()
        && let Ok(host) = HeaderValue::from_str(authority.as_str())
    {
        headers.entry(HOST).or_insert(host);
    }
    headers
}

/// Whether the client has asked for trailers, as every gRPC client does.
pub(crate) fn accepts_trailers(request: &Parts) -> bool {
    tokens(&request.headers, TE).any(|token| token.eq_ignore_ascii_case(b"trailers"))
}

/// Removes the headers that apply to a single connection.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    // Most messages have none, and comparing names is quicker than hashing them.
    if !headers.keys().any(|name| HOP_BY_HOP.contains(name)) {
        return;
    }
    let listed = tokens(headers, CONNECTION).filter_map(|name| HeaderName::from_bytes(name).ok());
    for name in Vec::from_iter(listed).iter().chain(&HOP_BY_HOP) {
        headers.remove(name);
    }
}

/// The items of a comma-separated header.
pub(crate) fn tokens(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &[u8]> {
    let values = headers.get_all(name).into_iter();
    values
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
        .map(<[u8]>::trim_ascii)
        .filter(|token| !token.is_empty())
}
