//! Runs the examples that the README and the manual show. `tests/docs.rs` compares their code.

use deedbook_test_support::child_test;
use deedbook_test_support::fixtures::cases::local_or_ci;
use kv::{Fences, Load, Report};
use std::collections::BTreeMap;
use std::env;

// The example's `main` is `pub(crate)` for this module.
#[path = "../../examples/hello.rs"]
mod hello;
#[path = "../../examples/kv/mod.rs"]
mod kv;
#[path = "../../examples/test_your_hooks.rs"]
mod test_your_hooks;
#[path = "../../examples/tour.rs"]
mod tour;

/// The environment variable that makes this test program run the example `hello`.
const RUN_EXAMPLE: &str = "DEEDBOOK_RUN_HELLO";

/// The example runs in a process of its own, so that all it prints can be read.
#[test]
fn hello_opens_a_bundle_before_its_first_request() {
    if env::var_os(RUN_EXAMPLE).is_some() {
        hello::main().unwrap();
        return;
    }
    let name = "examples::hello_opens_a_bundle_before_its_first_request";
    let output = child_test(name)
        .arg("--quiet")
        .env(RUN_EXAMPLE, "1")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    let (_, after_opening) = printed.split_once("opening shop/carts/").expect(&printed);
    assert!(after_opening.contains("\nrequest 0\n"), "{printed}");
}

/// The cluster after one step of the tour.
struct Step {
    bundles: usize,
    connections: BTreeMap<String, usize>,
}

impl Step {
    fn parse(output: &str, name: &str) -> Self {
        let line = output.lines().find_map(|line| line.strip_prefix(name));
        let (bundles, brokers) = line.unwrap().split_once("bundles; connections:").unwrap();
        let connections = brokers.split_whitespace().map(|pair| {
            let (broker, count) = pair.split_once('=').unwrap();
            (broker.to_owned(), count.parse().unwrap())
        });
        Self {
            bundles: bundles.trim().parse().unwrap(),
            connections: connections.collect(),
        }
    }
}

/// Checks what holds for the output of any run of the tour. Which bundles move depends on when the
/// load reports arrive.
fn check_tour(output: &str) {
    let steps = ["assign", "balance", "transfer", "split"].map(|name| Step::parse(output, name));
    for step in &steps {
        assert_eq!(step.connections.values().sum::<usize>(), 40, "{output}");
    }
    let [assigned, balanced, transferred, split] = steps;
    assert_eq!(assigned.connections["a"], 40, "{output}");

    let busiest = balanced.connections.values().max().unwrap();
    assert!(*busiest < 20, "a broker has half of the load: {output}");

    assert!(transferred.connections["b"] > balanced.connections["b"]);
    assert_eq!(transferred.connections["c"], balanced.connections["c"]);
    assert_eq!(transferred.bundles, assigned.bundles);

    assert_eq!(split.connections, transferred.connections);
    assert_eq!(split.bundles, transferred.bundles + 1);

    let unloaded = Step::parse(output, "unload");
    assert_eq!(unloaded.bundles, split.bundles - 1);
    assert_eq!(unloaded.connections["b"], split.connections["b"]);

    let (before, after) = output.split_once("\ncompact ").unwrap();
    for part in [before, after] {
        assert!(part.contains("cannot go from Free to Owned"), "{output}");
    }

    // The parent of the split still has a row.
    let snapshot = format!("a snapshot of {} rows\n", split.bundles + 1);
    assert!(output.contains(&snapshot), "{output}");
    assert!(output.contains("the snapshot yields the same owners"));
}

#[test]
fn tour_spreads_the_load_and_loses_no_key() {
    let mut printed = Vec::new();
    tour::run(&mut printed).unwrap();
    check_tour(&String::from_utf8(printed).unwrap());
}

#[test]
fn readme_shows_a_possible_run_of_the_tour() {
    check_tour(include_str!("../../README.md"));
}

/// The example asserts its own results.
#[test]
fn example_of_hook_tests_passes() {
    test_your_hooks::main().unwrap();
}

fn run_broker_example(fences: Fences, late_writes_max: u64) -> Report {
    let load = Load {
        seed: 7,
        seconds_max: 300,
        late_writes_max,
        fences,
    };
    let report = kv::run(load).unwrap();
    assert!(report.served > 0 && report.moved > 0, "{report:?}");
    report
}

/// `examples/broker.rs` loses no write.
#[test]
fn fencing_rejects_stale_writes() {
    let report = run_broker_example(Fences::Checked, local_or_ci(2, 10));
    assert_eq!(report.violations, 0, "{report:?}");
    assert!(report.refused_by_fence > 0, "{report:?}");
}

/// The negative control: storage that ignores fencing tokens accepts stale writes, and loses
/// acknowledged increments.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn stale_writes_are_detected_without_fencing() {
    let report = run_broker_example(Fences::Ignored, 10);
    assert!(report.violations > 0, "{report:?}");
    assert_eq!(report.refused_by_fence, 0, "{report:?}");
}
