//! Requests to the example, made by `curl -L`.

use super::process::Running;
use deedbook_test_support::{eventually, output};
use serde_json::Value;
use std::process::Command;

/// The last response to a request, after all redirects.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) body: String,
    pub(super) url: String,
}

pub(super) fn command() -> Command {
    let mut command = Command::new("curl");
    command.args(["-q", "-sSL", "--noproxy", "*", "--max-time", "120"]);
    command
}

pub(super) fn request(url: &str, flags: &[&str]) -> Response {
    let mut command = command();
    command.args(["-w", "|%{http_code}|%{url_effective}", url]);
    let printed = String::from_utf8(command.args(flags).output().unwrap().stdout).unwrap();
    let mut fields = printed.rsplitn(3, '|');
    Response {
        url: fields.next().unwrap().to_owned(),
        status: fields.next().unwrap().parse().unwrap(),
        body: fields.next().unwrap().to_owned(),
    }
}

/// Repeats a request until it succeeds, as clients do during a takeover.
pub(super) fn retry(url: &str, flags: &[&str]) -> Response {
    eventually(url, || {
        Some(request(url, flags)).filter(|response| response.status == 200)
    })
}

/// Publishes to the topic `orders`, and returns the offset.
pub(super) fn publish(broker: &str, key: &str, body: &str) -> u64 {
    let header = format!("Idempotency-Key: {key}");
    let flags = ["-H", &header, "--data-raw", body];
    let response = retry(&format!("{broker}/topics/orders"), &flags);
    json_lines(&response.body)[0]["offset"].as_u64().unwrap()
}

/// Returns the messages of a topic, starting at an offset.
pub(super) fn consume(broker: &str, topic: &str, from: usize) -> Vec<String> {
    let lines = eventually("the topic is read to its end", || {
        let lines = json_lines(&retry(&format!("{broker}/topics/{topic}?from={from}"), &[]).body);
        let is_complete = lines.iter().all(|line| line["error"].is_null());
        is_complete.then_some(lines)
    });
    let bodies = lines.iter().zip(from..).map(|(line, offset)| {
        assert_eq!(line["offset"], offset);
        line["body"].as_str().unwrap().to_owned()
    });
    bodies.collect()
}

/// Starts a consumer of the topic `orders` that waits for new messages.
pub(super) fn follow(broker: &str) -> Running {
    Running::spawn(command().args(["-N", &format!("{broker}/topics/orders?follow=true")]))
}

/// Returns a sample of `/metrics`, or 0 if it is absent.
pub(super) fn metric(broker: &str, name: &str) -> f64 {
    let text = output(command().args(["--fail", &format!("{broker}/metrics")]));
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.map_or(0.0, |value| value.parse().unwrap())
}

pub(super) fn json_lines(text: &str) -> Vec<Value> {
    Vec::from_iter(
        text.lines()
            .map(|line| serde_json::from_str(line).expect(line)),
    )
}
