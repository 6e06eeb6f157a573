//! `deedbook simulate --queue`, in short runs.

use crate::deedbook;
use crate::keys::{documented, keys};
use serde_json::Value;
use std::collections::BTreeSet;

fn play() -> Value {
    let args = ["simulate", "--queue", "--seconds", "1", "--json"];
    let run = deedbook().args(args).assert();
    serde_json::from_slice(&run.get_output().stdout).unwrap()
}

#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn sizes_follow_the_rate_and_every_key_is_documented() {
    let found = play();
    let one = &found["rates"].as_array().unwrap()[..5];
    let size = |run: &Value| run["own"]["size"].as_u64().unwrap();
    let sizes: Vec<_> = one.iter().map(size).collect();
    assert!(sizes.is_sorted() && sizes[4] > sizes[0], "{sizes:?}");
    assert!(
        sizes[4] <= 10_000,
        "far below the maximum of a million: {sizes:?}"
    );
    let mut printed = BTreeSet::new();
    keys(&found, "", &mut printed);
    assert_eq!(printed, documented("simulate --queue"));
}

#[test]
fn queues_and_a_scenario_exclude_each_other() {
    for args in [
        &["simulate"][..],
        &["simulate", "--queue", "scenarios/scale-out.toml"],
        &["simulate", "scenarios/scale-out.toml", "--seconds", "3"],
        &["simulate", "--queue", "--rounds", "3"],
    ] {
        deedbook().args(args).assert().code(2);
    }
}

#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn run_that_consumes_nothing_has_no_share_of_the_throughput() {
    let args = ["simulate", "--queue", "--seconds", "1"];
    let run = deedbook().args(args).assert();
    let output = String::from_utf8_lossy(&run.get_output().stdout);
    assert!(
        output.contains("of fixed") && !output.contains("NaN"),
        "{output}"
    );
}
