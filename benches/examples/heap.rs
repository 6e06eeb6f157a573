//! The live heap of three brokers at rest, beside their resident memory.
//!
//! This is separate from the example `lifecycle`, whose times a counting allocator would distort.
//!
//! Its peaks include the log, which is in memory, and a fourth broker during a replacement.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "benchmarks may panic"
)]

#[allow(dead_code, reason = "the costs of single events are not printed")]
#[path = "../src/compare/sections/growth/lifecycle.rs"]
mod lifecycle;

use deedbook::Cluster;
use lifecycle::{EVENTS, Lifecycle, Shape, peak_memory};
use peak_alloc::PeakAlloc;
use std::process::ExitCode;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const USAGE: &str = "\
heap BUNDLES NAMESPACES [EVENT...]

Places the bundles on three brokers that balance by load, runs the events, and prints the memory of the
process. The events are these, except `add-brokers`:";

/// How long the brokers idle before the heap is measured. By then the log is compacted, and recent
/// choices of placement have expired.
const REST: Duration = Duration::from_secs(40);

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let Some((shape, events)) = parse(&arguments) else {
        eprintln!("{USAGE} {}", EVENTS.join(" "));
        return ExitCode::from(2);
    };
    let memory = Cluster::memory();
    let mut cluster = Lifecycle::start(shape, move || memory.clone());
    // Each event resets the resident peak.
    let mut resident = peak_memory();
    for event in events {
        cluster.measure(event);
        resident = resident.max(peak_memory());
    }
    cluster.report_load();
    #[allow(clippy::disallowed_methods, reason = "the brokers run in real time")]
    std::thread::sleep(REST);

    let print = |name, bytes: usize| println!("{name:18} {:6.0} MB", bytes as f64 / 1e6);
    print("live heap at rest", ALLOCATOR.current_usage());
    print("its peak", ALLOCATOR.peak_usage());
    if let Some(bytes) = resident.max(peak_memory()) {
        print("resident peak", bytes);
    }
    ExitCode::SUCCESS
}

fn parse(arguments: &[String]) -> Option<(Shape, &[String])> {
    let ([bundles, namespaces], events) = arguments.split_first_chunk()?;
    let count = |text: &str| text.parse().ok().filter(|count| *count > 0);
    let shape = Shape {
        bundles: count(bundles)?,
        namespaces: count(namespaces)?,
        brokers: 3,
        has_failing_broker: false,
        balances_by_load: true,
    };
    let are_known = events.iter().all(|event| shape.has_event(event));
    are_known.then_some((shape, events))
}
