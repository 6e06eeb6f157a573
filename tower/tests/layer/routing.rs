//! Where a request runs.

use crate::setup::*;
use axum::routing::post;
use axum::{Extension, Router};
use deedbook::{Served, Topic};
use http::Response;
use http::uri::Scheme;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

#[tokio::test]
async fn any_broker_answers_and_only_the_owner_runs_the_handler() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    other.serve(echo()).await;
    assert_eq!(owner.post("a").text().await, "owner: a");
    assert_eq!(other.post("b").text().await, "owner: b");
    other.take_bundle().await;
    assert_eq!(owner.post("c").text().await, "other: c");
}

#[tokio::test]
async fn requests_without_a_topic_pass_through_and_invalid_ones_get_400() {
    let (_owner, other) = pair().await;
    other.serve(echo()).await;
    for path in ["/ready", "/carts", "/carts/", "/cartsann"] {
        assert_eq!(send(other.request(path), "a").text().await, "nobody: a");
    }
    for path in ["/carts/%ff", "/carts/%2F", "/carts//items"] {
        assert_eq!(
            send(other.request(path), "a").response().await.status(),
            400
        );
    }
}

#[tokio::test]
async fn nested_router_gets_the_decoded_topic() {
    let (owner, other) = pair().await;
    for broker in [&owner, &other] {
        let name = post(async |topic: Extension<Topic>| topic.0.to_string());
        let carts = Router::new().route("/carts/{user}/items", name);
        let app = Router::new().nest("/v1", carts.layer(broker.layer.clone()));
        broker.serve_without_layer(app).await;
    }
    let topic = send(other.request("/v1/carts/%61nn/items"), "")
        .text()
        .await;
    assert_eq!(topic, "persistent://shop/carts/ann");
}

#[tokio::test]
async fn handover_waits_for_a_slow_forwarded_request() {
    let (owner, other) = pair().await;
    let (app, mut calls) = manual();
    owner.serve(app).await;
    other.serve(echo()).await;
    let slow = other.post("");
    let (request, respond) = calls.next().await;
    let lost = request.extensions().get::<Served<Name>>().unwrap().lost();
    drop(request);
    skip_seconds(3600).await;

    let transfer = owner.channel.transfer(&bundle(), &"other".parse().unwrap());
    lost.await.unwrap();
    let waiting = other.post("next");
    skip_seconds(10).await;
    // A later command has made its way through the log, and the transfer still waits.
    let later = other
        .channel
        .ensure_namespace(&"shop/later".parse().unwrap(), None);
    later.result().await.unwrap();
    assert!(transfer.get().is_none());

    respond.send(Response::new("done".into())).unwrap();
    assert_eq!(slow.text().await, "done");
    assert_eq!(waiting.text().await, "other: next");
}

#[tokio::test]
async fn slow_client_does_not_hold_the_bundle() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    other.serve(echo()).await;
    let mut client = TcpStream::connect(owner.address).await.unwrap();
    let head = "POST /carts/ann HTTP/1.1\r\ncontent-length: 4\r\nexpect: 100-continue\r\n\
                connection: close\r\n\r\n";
    client.write_all(head.as_bytes()).await.unwrap();
    // The interim response shows that the broker is waiting for the body.
    in_time(client.read_u8()).await.unwrap();
    other.take_bundle().await;

    client.write_all(b"late").await.unwrap();
    let mut response = String::new();
    in_time(client.read_to_string(&mut response)).await.unwrap();
    assert!(response.ends_with("other: late"), "{response}");
}

#[tokio::test]
async fn redirect_keeps_the_path_and_the_query() {
    let (owner, mut other) = pair().await;
    other.layer = other.layer.redirect().scheme(Scheme::HTTPS);
    other.serve(echo()).await;
    let response = send(other.request("/carts/a%20b?x=%0d"), "a")
        .response()
        .await;
    assert_eq!(response.status(), 307);
    let expected = format!("https://{}/carts/a%20b?x=%0d", owner.address);
    assert_eq!(response.headers()["location"], expected);
}

#[tokio::test]
async fn upgrades_with_post_are_redirected_except_for_an_offer_of_http2_or_tls() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    other.serve(echo()).await;
    for (broker, protocol, status) in [
        (&other, "websocket", 307),
        (&owner, "websocket", 200),
        (&other, "h2c", 200),
        (&other, "TLS/1.2", 200),
    ] {
        let request = broker.request("/carts/ann").header("connection", "upgrade");
        let response = send(request.header("upgrade", protocol), "").response();
        assert_eq!(response.await.status(), status);
    }
}

#[tokio::test]
async fn unserved_topic_gets_503() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    other.serve(echo()).await;
    other.suspend_bundle().await;
    let response = other.post("").response().await;
    assert_eq!(response.status(), 503);
    assert!(response.headers().contains_key("retry-after"));
    assert!(read(response.into_body()).await.contains("suspended"));
    assert_eq!(other.outcomes(), ["no_owner 1"]);
}

#[tokio::test]
async fn closed_broker_forwards_to_the_last_known_owner() {
    let (owner, other) = pair().await;
    owner.serve(echo()).await;
    other.serve(echo()).await;
    owner
        .channel
        .close(deedbook_test_support::TIMEOUT)
        .await
        .unwrap();
    assert_eq!(owner.post("a").text().await, "other: a");
}

#[tokio::test]
async fn name_is_kept_as_it_is_or_rejected() {
    let (owner, _other) = pair().await;
    let name = async |topic: Extension<Topic>| topic.name().to_owned();
    owner.serve(Router::new().fallback(name)).await;
    let get = |name| send(owner.request(&format!("/carts/{name}")), "");
    for name in [
        "b%2f",
        "%2F%2Fb",
        "persistent:%2F%2Fshop%2Fcarts%2Fb",
        "x:%2F%2Fshop%2Fcarts%2Fb",
    ] {
        assert_eq!(get(name).response().await.status(), 400, "{name}");
    }
    for (name, decoded) in [("a%2F%2Fb", "a//b"), ("b%252F", "b%2F"), ("%20b", " b")] {
        assert_eq!(get(name).text().await, decoded);
    }
}

#[tokio::test]
async fn broker_that_restarts_at_another_address_is_found() {
    let cluster = deedbook::Cluster::memory();
    let front = Broker::join(&cluster, "front").await;
    front.serve(echo()).await;
    for _ in 0..2 {
        let back = Broker::join(&cluster, "back").await;
        back.serve(echo()).await;
        back.take_bundle().await;
        assert_eq!(front.post("a").text().await, "back: a");
        back.channel
            .close(deedbook_test_support::TIMEOUT)
            .await
            .unwrap();
    }
}
