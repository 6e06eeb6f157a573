//! A network that fails silently, while both brokers keep their sessions.

use crate::setup::*;
use axum::body::Body;
use deedbook_test_support::{child_test, output, required_env};
use http::Response;
use http_body_util::BodyExt;
use std::process::Command;
use tower::{Layer, ServiceExt};

fn network_namespace() -> String {
    let link = std::fs::read_link("/proc/self/ns/net").unwrap();
    link.display().to_string()
}

#[tokio::test]
#[ignore = "the child process of the test below"]
async fn child() {
    // This must never touch the machine's own interface.
    assert_ne!(network_namespace(), required_env("PARENT_NAMESPACE"));
    let set_link = |state| output(Command::new("ip").args(["link", "set", "lo", state]));
    set_link("up");
    let (owner, other) = pair().await;
    let (app, mut calls) = manual();
    owner.serve(app).await;
    let request = other.request("/carts/ann").body(Body::empty()).unwrap();
    let response = tokio::spawn(other.layer.layer(echo()).oneshot(request));
    let (_source, body) = pipe();
    calls.next().await.1.send(Response::new(body)).unwrap();
    let response = in_time(response).await.unwrap().unwrap();

    set_link("down");
    assert!(in_time(response.collect()).await.is_err());
}

#[test]
#[ignore = "slow, and needs user namespaces; scripts/verify load-balancer runs it"]
fn failed_network_ends_a_request_within_a_minute() {
    let child = child_test("network::child");
    output(
        Command::new("unshare")
            .args(["--map-root-user", "--net"])
            .arg(child.get_program())
            .args(child.get_args())
            .env("PARENT_NAMESPACE", network_namespace()),
    );
}
