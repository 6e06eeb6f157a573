//! A connection that stays open, but on which no answer arrives.

use super::curl::publish;
use super::process::{Broker, any_port};
use deedbook_test_support::Proxy;
use deedbook_test_support::postgres::{Postgres, url};
use std::cell::Cell;
use std::ops::ControlFlow;

#[test]
fn unanswered_append_does_not_block_its_bundle() {
    let server = Postgres::start();
    let proxy = Proxy::start(server.port);
    let broker = Broker::with_arguments(&[&url(&[proxy.port()]), &any_port()]);
    let is_first = Cell::new(true);
    proxy.filter_requests(move |request| {
        let is_append = String::from_utf8_lossy(request).contains("insert into topic_messages");
        if is_append && is_first.take() {
            // This raises the length of the message, so the server waits for the rest.
            request[2] += 1;
        }
        ControlFlow::Continue(())
    });
    assert_eq!(publish(&broker.url, "a", "first"), 0);
}
