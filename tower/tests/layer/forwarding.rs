//! What arrives at the owner, and what comes back.

use crate::setup::*;
use axum::serve::ListenerExt;
use deedbook_tower::{Body, RoutingLayer};
use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpInfo;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tower::{Layer, ServiceExt};

fn lines(headers: &HeaderMap) -> Vec<String> {
    let line = |(name, value): (_, &http::HeaderValue)| {
        format!("{name}: {}", value.as_bytes().escape_ascii())
    };
    let mut lines = Vec::from_iter(headers.iter().map(line));
    lines.sort();
    lines
}

#[tokio::test]
async fn only_hop_by_hop_headers_are_removed() {
    let (owner, other) = pair().await;
    let (app, mut calls) = manual();
    owner.serve(app).await;
    other.serve(echo()).await;
    let request = other
        .request("/carts/ann/%2e?q=a%20b")
        .method("PATCH")
        .header("authorization", "secret")
        .header("x-twice", "1")
        .header("x-twice", &b"\xff"[..])
        .header("connection", "keep-alive, X-Hop")
        .header("x-hop", "1")
        .header("keep-alive", "timeout=5")
        .header("proxy-authorization", "secret")
        .header("te", "gzip");
    let sent = send(request, "abc");

    let (request, respond) = calls.next().await;
    assert_eq!(request.method(), "PATCH");
    assert_eq!(request.uri(), "/carts/ann/%2e?q=a%20b");
    let host = format!("host: {}", other.address);
    let expected = [
        "authorization: secret",
        "content-length: 3",
        &host,
        "x-twice: 1",
        "x-twice: \\xff",
    ];
    assert_eq!(lines(request.headers()), expected);

    let response = Response::builder()
        .status(418)
        .header("date", "today")
        .header("set-cookie", "a")
        .header("set-cookie", "b")
        .header("connection", "x-hop")
        .header("x-hop", "1");
    respond.send(response.body("tea".into()).unwrap()).unwrap();
    let response = sent.response().await;
    assert_eq!(response.status(), 418);
    let expected = [
        "content-length: 3",
        "date: today",
        "set-cookie: a",
        "set-cookie: b",
    ];
    assert_eq!(lines(response.headers()), expected);
}

#[tokio::test]
async fn request_cannot_choose_its_destination() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    other.serve(echo()).await;
    let (decoy, _) = pair().await;
    decoy.serve_without_layer(echo()).await;
    let host = decoy.address;
    let request = format!("GET http://{host}/carts/ann HTTP/1.0\r\nhost: {host}\r\n\r\n");
    let response = other.exchange(&request).await;
    assert!(response.ends_with("owner: "), "{response}");
}

#[tokio::test]
async fn marked_request_is_neither_forwarded_nor_run_by_another_broker() {
    let (owner, other) = pair().await;
    let (app, mut calls) = manual();
    owner.serve_without_layer(app.clone()).await;
    // A second layer, for other topics, must not hide the marks.
    let outer = RoutingLayer::new(other.channel.clone(), |_| Ok(None));
    let app = app.layer(other.layer.clone()).layer(outer);
    other.serve_without_layer(app).await;
    let marked = other
        .request("/carts/ann")
        .header("deedbook-forwarded", "1");
    let response = send(marked, "a").response().await;
    assert_eq!(response.status(), 503);
    assert!(response.headers().contains_key("deedbook-not-owner"));
    assert!(calls.is_empty());

    // A client cannot have the mark removed either.
    let unmarked = other
        .request("/carts/ann")
        .header("connection", "deedbook-forwarded");
    let _sent = send(unmarked, "a");
    let (request, _) = calls.next().await;
    assert!(request.headers().contains_key("deedbook-forwarded"));
}

#[tokio::test]
async fn bodies_stream_in_both_directions_at_once() {
    let (owner, other) = pair().await;
    let mirror = axum::Router::new().fallback(async |body: axum::body::Body| body);
    owner.serve(mirror).await;
    other.serve(echo()).await;
    let (upload, body) = pipe();
    let mut download = other.post(body).response().await.into_body();
    for chunk in ["ping", "pong"] {
        upload.send(chunk).unwrap();
        assert_eq!(next_chunk(&mut download).await, chunk);
    }
    drop(upload);
    assert_eq!(read(download).await, "");
}

#[tokio::test]
async fn large_body_streams_and_is_not_completed_if_the_client_leaves() {
    let (owner, other) = pair().await;
    let (app, mut calls) = manual();
    owner.serve(app).await;
    other.serve(echo()).await;
    for rest in [
        "content-length: 1073741824\r\n\r\nabc",
        "transfer-encoding: chunked\r\n\r\n3\r\nabc\r\n",
    ] {
        let mut client = tokio::net::TcpStream::connect(other.address).await.unwrap();
        let request = format!("GET /carts/ann HTTP/1.1\r\n{rest}");
        client.write_all(request.as_bytes()).await.unwrap();
        let (mut request, _respond) = calls.next().await;
        assert_eq!(next_chunk(request.body_mut()).await, "abc");
        drop(client);
        assert!(in_time(request.into_body().collect()).await.is_err());
    }
    assert_eq!(other.outcomes(), [""; 0], "the fault was the client's");
}

#[tokio::test]
async fn head_response_keeps_its_length() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    other.serve(echo()).await;
    let response = send(other.request("/carts/ann").method("HEAD"), "")
        .response()
        .await;
    assert_eq!(
        response.headers()["content-length"],
        "owner: ".len().to_string()
    );
}

#[tokio::test]
async fn head_response_of_a_stream_gains_no_length() {
    let (owner, other) = pair().await;
    let app = axum::Router::new().route("/carts/ann", axum::routing::get(async || pipe().1));
    owner.serve(app.clone()).await;
    other.serve(app).await;
    let sent = send(other.request("/carts/ann").method("HEAD"), "");
    assert_eq!(sent.response().await.headers().get("content-length"), None);
}

#[tokio::test]
async fn http_1_0_client_can_keep_its_connection() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    other.serve(echo()).await;
    let requests = "GET /carts/ann HTTP/1.0\r\nconnection: keep-alive\r\n\r\n\
                    GET /carts/ann HTTP/1.0\r\n\r\n";
    let responses = other.exchange(requests).await;
    assert_eq!(responses.matches("owner: ").count(), 2, "{responses}");
}

#[tokio::test]
async fn connections_to_peers_are_reused() {
    let (owner, other) = pair().await;
    let accepted = Arc::new(AtomicUsize::new(0));
    let counter = accepted.clone();
    let listener = TcpListener::bind(owner.address).await.unwrap();
    let listener = listener.tap_io(move |_| _ = counter.fetch_add(1, Ordering::Relaxed));
    tokio::spawn(axum::serve(listener, echo().layer(owner.layer.clone())).into_future());
    other.serve(echo()).await;
    for _ in 0..20 {
        assert_eq!(other.post("a").text().await, "owner: a");
    }
    assert_eq!(accepted.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn own_client_reaches_a_plain_hyper_service_over_http2() {
    let (owner, mut other) = pair().await;
    let service = owner
        .layer
        .layer(tower::service_fn(async |request: Request<Body>| {
            let (head, body) = request.into_parts();
            let body = read(axum::body::Body::new(body)).await;
            Ok::<_, Infallible>(Response::new(format!("{:?} {body}", head.version)))
        }));
    let listener = TcpListener::bind(owner.address).await.unwrap();
    tokio::spawn(async move {
        let stream = TokioIo::new(listener.accept().await.unwrap().0);
        let server = auto::Builder::new(TokioExecutor::new());
        let connection = server.serve_connection(stream, TowerToHyperService::new(service));
        tokio::spawn(connection.into_owned());
    });
    let client = Client::builder(TokioExecutor::new())
        .http2_only(true)
        .build_http();
    other.layer = other.layer.client(client);
    other.serve(echo()).await;

    assert_eq!(other.post("sized").text().await, "HTTP/2.0 sized");
    let (upload, body) = pipe();
    upload.send("chunked").unwrap();
    drop(upload);
    assert_eq!(other.post(body).text().await, "HTTP/2.0 chunked");
}

/// After a reset, the peer would answer 502 in place of the handler's response.
#[tokio::test]
async fn early_response_does_not_reset_the_connection_of_a_peer() {
    let (owner, _other) = pair().await;
    let deny = axum::Router::new().fallback(async || http::StatusCode::FORBIDDEN);
    owner.serve(deny).await;
    let body = "x".repeat(16 * MIB);
    let request = format!(
        "POST /carts/ann HTTP/1.1\r\ndeedbook-forwarded: 1\r\ncontent-length: {}\r\n\r\n{body}\
         GET / HTTP/1.0\r\n\r\n",
        body.len()
    );
    let responses = owner.exchange(&request).await;
    assert_eq!(responses.matches("403 Forbidden").count(), 2, "{responses}");
}

#[tokio::test]
async fn outer_middleware_sees_which_peer_has_responded() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    let request = other.request("/carts/ann").body(String::new()).unwrap();
    let response = other.layer.layer(echo()).oneshot(request);
    let response = in_time(response).await.unwrap();
    let peer = response.extensions().get().map(HttpInfo::remote_addr);
    assert_eq!(peer, Some(owner.address));
}
