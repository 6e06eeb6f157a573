//! What clients and operators see of the example, in memory and on PostgreSQL.

use super::curl::{self, consume, follow, json_lines, metric, publish, request, retry};
use super::process::{Broker, Running, any_port, port_of};
use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{LOOPBACK, eventually, loopback, output, until};
use std::io::Write;
use std::net::TcpStream;
use tempfile::NamedTempFile;

/// Uses every endpoint, through each broker of a cluster.
fn check_interface(brokers: [&str; 3]) {
    let messages = ["first", "'); drop table x; --", "\"zwölf\"\nlines\\"];
    for (offset, (broker, message)) in (0..).zip(brokers.iter().zip(messages)) {
        assert_eq!(publish(broker, &format!("key-{offset}"), message), offset);
    }
    for broker in brokers {
        assert_eq!(publish(broker, "key-0", "first"), 0);
        assert_eq!(consume(broker, "orders", 0), messages);
        assert_eq!(consume(broker, "orders", 2), messages[2..]);
        assert_eq!(consume(broker, "orders", 99), [""; 0]);
        assert_eq!(retry(&format!("{broker}/ready"), &[]).body, "ready\n");
    }
    let owners = brokers.map(|broker| retry(&format!("{broker}/topics/orders"), &[]).url);
    assert!(owners.iter().all(|owner| *owner == owners[0]), "{owners:?}");
    let owned = brokers.map(|broker| metric(broker, "deedbook_owned_bundles"));
    assert_eq!(owned.iter().sum::<f64>(), 1.0);

    let consumer = follow(brokers[0]);
    until("it catches up", || consumer.output().lines().count() == 3);
    publish(brokers[1], "live", "live");
    until("it gets a new message", || {
        consumer.output().contains("live")
    });

    check_invalid_requests(brokers[0]);

    // Concurrent messages without a key are all stored. They exceed the consumer's largest queue.
    assert_eq!(consume(brokers[0], "bulk", 0), [""; 0]);
    let urls = format!("{}/topics/bulk?[1-600]", brokers[0]);
    output(curl::command().args(["--fail", "-Z", "--parallel-max", "8", "-d", "same", &urls]));
    assert_eq!(consume(brokers[2], "bulk", 0), ["same"; 600]);
}

fn check_invalid_requests(broker: &str) {
    let topic = format!("{broker}/topics/checked");
    assert_eq!(consume(broker, "checked", 0), [""; 0]);
    let post = |body: &[u8]| {
        let mut file = NamedTempFile::new().unwrap();
        file.write_all(body).unwrap();
        let data = format!("@{}", file.path().display());
        request(&topic, &["--data-binary", &data]).status
    };
    assert_eq!(post(&[0; 65_536]), 200);
    assert_eq!(post(&[0; 65_537]), 413);
    assert_eq!(post(b"\xff"), 400);
    let bad_key = ["-d", "x", "-H", "Idempotency-Key: a b"];
    assert_eq!(request(&topic, &bad_key).status, 400);
    for suffix in ["%0d%0aX:1", "%2F", "?from=-1", "?form=1", &"s".repeat(200)] {
        let response = request(&format!("{topic}{suffix}"), &[]);
        assert_eq!(response.status, 400, "{response:?}");
    }
    assert_eq!(consume(broker, "checked", 0), ["\0".repeat(65_536)]);
}

#[test]
fn three_brokers_serve_curl_without_a_server() {
    let mut process = Running::example(&[&any_port()]);
    let [a, b, c] = process.urls();
    check_interface([&a, &b, &c]);
    process.stop("INT");
}

#[test]
fn forwarding_brokers_answer_without_redirects() {
    let mut process = Running::example(&[&any_port(), "--forward"]);
    let brokers: [String; 3] = process.urls();
    let consumers = brokers.each_ref().map(|broker| follow(broker));
    for (offset, broker) in brokers.iter().enumerate() {
        // `%6frders` is another spelling of `orders`.
        let url = format!("{broker}/topics/%6frders");
        let response = request(&url, &["--max-redirs", "0", "-d", "hello"]);
        assert_eq!(json_lines(&response.body)[0]["offset"], offset);
    }
    for consumer in consumers {
        until("it has all messages", || {
            consumer.output().lines().count() == 3
        });
    }
    check_invalid_requests(&brokers[0]);
    process.stop("INT");
}

#[test]
fn three_processes_serve_curl_on_postgres() {
    let server = Postgres::start();
    let brokers = [(); 3].map(|()| Broker::start(&server, &[]));
    check_interface(brokers.each_ref().map(|broker| &*broker.url));
    for mut broker in brokers {
        broker.running.stop("INT");
    }
    let restarted = Broker::start(&server, &[]);
    assert_eq!(consume(&restarted.url, "orders", 3), ["live"]);
}

#[test]
fn shutdown_hands_topics_over_and_tells_consumers_where_to_resume() {
    let server = Postgres::start();
    // The sessions outlast the test, so only a handover can move the topic.
    let mut old = Broker::start(&server, &["--session-ttl=10m"]);
    publish(&old.url, "a", "before");
    let new = Broker::start(&server, &["--session-ttl=10m"]);
    let mut consumer = follow(&new.url);
    until("it catches up", || consumer.output().contains("before"));

    old.running.stop("TERM");
    assert!(consumer.succeeds());
    assert_eq!(json_lines(&consumer.output())[1]["resume_from"], 1);
    assert_eq!(publish(&new.url, "a", "before"), 0);
    assert_eq!(publish(&new.url, "b", "after"), 1);
    assert_eq!(consume(&new.url, "orders", 1), ["after"]);
}

#[test]
fn consumer_that_never_reads_blocks_neither_publishers_nor_the_shutdown() {
    let mut process = Running::example(&[&any_port()]);
    let [broker, _, _] = process.urls();
    let topic = retry(&format!("{broker}/topics/orders"), &[]).url;
    let mut stalled = TcpStream::connect(topic.split('/').nth(2).unwrap()).unwrap();
    let get = b"GET /topics/orders?follow=true HTTP/1.1\r\nhost: a\r\n\r\n";
    stalled.write_all(get).unwrap();

    // 18 MB is more than the buffers of the connection hold.
    let body = "x".repeat(60_000);
    output(curl::command().args(["--fail", "-d", &body, &format!("{topic}?[1-300]")]));
    assert_eq!(consume(&broker, "orders", 299), [body]);
    process.stop("TERM");
}

#[test]
fn stale_owner_cannot_append() {
    let server = Postgres::start();
    let broker = Broker::start(&server, &[]);
    publish(&broker.url, "a", "owned");
    // This is what a successor does while the owner is paused.
    server.admin("select deedbook.claim('demo/topics', 0, 4294967295, 1000000)");

    let response = request(&format!("{}/topics/orders", broker.url), &["-id", "stale"]);
    assert_eq!(response.status, 503);
    assert!(response.body.contains("retry-after: "), "{response:?}");
    assert_eq!(server.admin("select count(*) from topic_messages"), "1");
}

#[test]
fn broker_is_not_ready_while_the_database_is_down() {
    let server = Postgres::start();
    let broker = Broker::start(&server, &["--session-ttl=3s"]);
    publish(&broker.url, "a", "before");
    server.stop();
    let ready = format!("{}/ready", broker.url);
    until("it is not ready", || request(&ready, &[]).status == 503);

    server.run();
    retry(&ready, &[]);
    publish(&broker.url, "b", "after");
    assert_eq!(consume(&broker.url, "orders", 0), ["before", "after"]);
}

#[test]
fn shutdown_fails_if_bundles_cannot_be_handed_over() {
    let server = Postgres::start();
    let mut broker = Broker::start(&server, &[]);
    publish(&broker.url, "a", "before");
    server.stop();
    broker.running.process.signal("INT");
    assert!(!broker.running.succeeds());
    let output = broker.running.output();
    assert!(output.contains("not handed over"), "{output}");
}

#[test]
fn second_copy_fails_without_disturbing_the_first() {
    let server = Postgres::start();
    let first = Broker::start(&server, &[]);
    let listen = format!("--listen={}", loopback(port_of(&first.url)));
    let mut second = Running::example(&[&server.url(), &listen]);
    assert!(!second.succeeds());
    assert!(
        second
            .output()
            .contains(&format!("cannot listen on {LOOPBACK}:"))
    );
    assert_eq!(publish(&first.url, "a", "still served"), 0);
}

#[cfg(target_os = "linux")]
#[test]
fn process_reports_its_cpu_usage_and_traffic() {
    use deedbook_test_support::postgres::options;

    let server = Postgres::start();
    let broker = Broker::start(&server, &["--speedup=120"]);
    let loads = server.connect(options()).loads();
    let load = eventually("a report has traffic", || {
        publish(&broker.url, "a", "ten bytes.");
        let mut loads = loads.collect().into_iter().map(|report| report.load);
        loads.find(|load| (load.traffic.bytes() / load.traffic.messages()).round() == 10.0)
    });
    let cpu = load.cpu.unwrap();
    assert!(cpu.usage > 0.0);
    // The standard library reads the same quota, and rounds it.
    let whole_cores = std::thread::available_parallelism().unwrap().get();
    assert_eq!(cpu.limit.floor().max(1.0), whole_cores as f64);
    eventually("a report has the CPU time of a bundle", || {
        publish(&broker.url, "a", "ten bytes.");
        loads.collect();
        let profile = loads.profiles().into_values().next()?;
        let mut cores = profile.metrics.get("load")?.bundles.values();
        cores.any(|cores| *cores > 0.0).then_some(())
    });
}
