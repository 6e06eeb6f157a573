//! The README's examples and their output are up to date.

use std::env;
use std::process::Command;

// Its `main` is `pub(crate)` for this module.
#[path = "../../examples/hello.rs"]
mod hello;
#[path = "../../examples/test_your_hooks.rs"]
mod test_your_hooks;
#[path = "../../examples/tour.rs"]
mod tour;

/// Makes this test program run the example.
const RUN_EXAMPLE: &str = "DEEDBOOK_RUN_HELLO";

/// The example runs in a process of its own, so that all it prints can be read.
#[test]
fn hello_serves_a_bundle_and_closes_it() {
    if env::var_os(RUN_EXAMPLE).is_some() {
        hello::main().unwrap();
        return;
    }
    let name = "hello_example::hello_serves_a_bundle_and_closes_it";
    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", name, "--nocapture", "--quiet"])
        .env(RUN_EXAMPLE, "1")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    let lines: Vec<&str> = printed.lines().collect();
    let serving = lines.iter().find_map(|line| line.strip_prefix("serving "));
    let (bundle, fence) = serving.unwrap().split_once("; write with fence ").unwrap();
    let mine = format!("mine; write with fence {fence}");
    let closing = format!("closing {bundle}; clients go to None");
    let at = |wanted: &str| lines.iter().position(|line| *line == wanted);
    assert!(at(&mine).is_some() && at(&mine) < at(&closing), "{printed}");
}

#[test]
fn readme_contains_the_hello_example() {
    let example = include_str!("../../examples/hello.rs");
    let (_, code) = example.split_once("\n\n").unwrap();
    let code = code.replace("pub(crate) fn main", "fn main");
    let readme = include_str!("../../README.md");
    assert!(readme.contains(&format!("```rust\n{code}```\n")));
}

#[test]
fn tour_output_matches_the_readme() {
    let mut printed = Vec::new();
    tour::run(&mut printed).unwrap();
    let printed = String::from_utf8(printed).unwrap();
    let readme = include_str!("../../README.md");
    assert!(
        readme.contains(&format!("```text\n{printed}```\n")),
        "{printed}"
    );
}

/// The example asserts its own results.
#[test]
fn example_of_hook_tests_passes() {
    test_your_hooks::main().unwrap();
}
