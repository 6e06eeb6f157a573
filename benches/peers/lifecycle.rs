//! The events of `compare growth`, for a cluster of any size on any engine.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "benchmarks may panic"
)]

mod connect;
#[path = "../src/compare/sections/growth/lifecycle.rs"]
mod lifecycle;

use deedbook::Cluster;
use lifecycle::{EVENTS, Lifecycle, Shape};
use std::process::ExitCode;

const USAGE: &str = "\
lifecycle ENGINE BUNDLES NAMESPACES BROKERS [--failing] [--by-load] [EVENT...]

Creates and places the bundles, and prints what each event costs a broker. ENGINE is `memory`, or the
address of an empty PostgreSQL database or etcd prefix. --failing adds a broker that can open nothing.
With --by-load, brokers report their load and place by it, and `add-brokers` is not available.

CPU time grows faster than instructions do. To count those of each event, run it under
  valgrind --tool=callgrind --fair-sched=yes --dump-after=lifecycle::lifecycle::Lifecycle::measure

By default it runs all events:";

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let Some((engine, shape, events)) = parse(&arguments) else {
        eprintln!("{USAGE} {}", EVENTS.join(" "));
        return ExitCode::from(2);
    };
    let memory = Cluster::memory();
    let mut cluster = Lifecycle::start(shape, move || match engine.as_str() {
        "memory" => memory.clone(),
        address => connect::connect(address).unwrap(),
    });
    println!("event         time s    CPU s      MiB");
    for event in events {
        let cost = cluster.measure(event);
        let [time, cpu] = [cost.time, cost.cpu].map(|time| time.as_secs_f64());
        let memory = cost
            .memory
            .map_or(String::new(), |bytes| (bytes >> 20).to_string());
        println!("{event:11} {time:8.2} {cpu:8.3} {memory:>8}");
    }
    ExitCode::SUCCESS
}

fn parse(arguments: &[String]) -> Option<(String, Shape, Vec<&str>)> {
    let ([engine, bundles, namespaces, brokers], rest) = arguments.split_first_chunk()?;
    let count = |text: &str| text.parse().ok().filter(|count| *count > 0);
    let mut events = Vec::from_iter(rest.iter().map(String::as_str));
    let mut take_flag = |flag| events.extract_if(.., |word| *word == flag).count() > 0;
    let shape = Shape {
        bundles: count(bundles)?,
        namespaces: count(namespaces)?,
        brokers: count(brokers)?,
        has_failing_broker: take_flag("--failing"),
        balances_by_load: take_flag("--by-load"),
    };
    if events.is_empty() {
        events.extend(EVENTS.into_iter().filter(|event| shape.has_event(event)));
    }
    let are_known = events.iter().all(|event| shape.has_event(event));
    are_known.then(|| (engine.clone(), shape, events))
}
