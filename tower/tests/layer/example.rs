//! The program that the manual shows.

#[path = "../../examples/carts.rs"]
mod carts;

use crate::setup::{in_time, send, until};
use deedbook_test_support::{Process, child_test, free_address};
use http::Request;
use std::net::TcpStream;

#[test]
#[ignore = "the child process of the test below"]
fn child() {
    carts::main().unwrap();
}

#[tokio::test]
async fn example_serves_carts_and_keeps_answering_after_sigterm() {
    let address = free_address();
    let mut process = Process::spawn(child_test("example::child").env("ADDRESS", &address));
    until(|| TcpStream::connect(&address).is_ok()).await;
    let add = |item| send(Request::post(format!("http://{address}/carts/ann")), item).text();
    let probe = || send(Request::get(format!("http://{address}/ready")), "").response();
    assert_eq!(probe().await.status(), 200);
    assert_eq!(add("tea").await, "[\"tea\"]\n");

    process.signal("TERM");
    in_time(async { while probe().await.status() == 200 {} }).await;
    assert_eq!(add("jam").await, "[\"tea\", \"jam\"]\n");
    until(|| process.has_exited()).await;
    assert!(process.wait().unwrap().success());
}
