//! The rules themselves, tested on small files that break them.

use crate::source::Source;
use crate::{Finding, layers, rules};

type Rule = fn(&Source<'_>) -> Vec<Finding>;

/// The lines that a rule complains about.
fn lines(findings: Vec<Finding>) -> Vec<usize> {
    findings.into_iter().map(|finding| finding.line).collect()
}

fn finding_lines(rule: Rule, path: &str, text: &str) -> Vec<usize> {
    lines(rule(&Source::new(path, text)))
}

#[test]
fn upward_and_sideways_imports_are_found() {
    let finding_lines = |path, text| finding_lines(layers::imports_follow_the_layers, path, text);
    let log = "use crate::state::Entry;\nuse crate::table::View;\nfn f() { crate::log::g() }\n";
    assert_eq!(finding_lines("src/log/mod.rs", log), [2]);
    let group = "use crate::{\n    ids::A,\n    channel::{B as C, D},\n};";
    assert_eq!(finding_lines("src/log/mod.rs", group), [3, 3]);
    assert_eq!(
        finding_lines("src/compactor/run.rs", "use crate::planner::Plan;"),
        [1]
    );
    // The way through `super` ends at the same root.
    assert_eq!(
        finding_lines("src/pending.rs", "use super::table::View;"),
        [1]
    );
    let climbing = "use super::table::Own;\nuse super::super::table::View;";
    assert_eq!(finding_lines("src/log/file.rs", climbing), [2]);
    let unit_test = "#[cfg(test)]\nmod tests {\n    use super::*;\n    use crate::sim::A;\n}\n";
    assert_eq!(finding_lines("src/state/mod.rs", unit_test), [4]);
}

#[test]
fn imports_outside_the_layer_table_are_found() {
    let finding_lines = |path, text| finding_lines(layers::imports_follow_the_layers, path, text);
    assert_eq!(finding_lines("src/state/mod.rs", "use crate::Error;"), [1]);
    assert_eq!(finding_lines("src/novel.rs", ""), [1]);
    assert_eq!(
        finding_lines("src/lib.rs", "use crate::channel::Channel;"),
        []
    );
    let mentioned = "//! [`crate::table`]\nconst A: &str = \"crate::table\";";
    assert_eq!(finding_lines("src/ids/mod.rs", mentioned), []);
}

#[test]
fn imports_of_later_parts_are_found() {
    let finding_lines = |path, text| finding_lines(layers::parts_are_ordered, path, text);
    let channel = "use crate::channel::{\n    hooks::A,\n    core::B,\n    runtime::C,\n};";
    assert_eq!(finding_lines("src/channel/core/queue.rs", channel), [4]);
    let protocol = "use crate::protocol::io::A;\nfn f() { crate::protocol::machine::g() }";
    assert_eq!(finding_lines("src/protocol/leader/mod.rs", protocol), [2]);
    // One `super` leaves the part from its `mod.rs`, but not from another of its files.
    let climbing = "use super::load::A;\nuse super::super::load::B;";
    assert_eq!(finding_lines("src/channel/core/queue.rs", climbing), [2]);
    assert_eq!(
        finding_lines("src/channel/core/mod.rs", "use super::load::A;"),
        [1]
    );
}

#[test]
fn imports_that_hide_their_part_and_unlisted_parts_are_found() {
    let finding_lines = |path, text| finding_lines(layers::parts_are_ordered, path, text);
    let re_export = "use crate::channel::Channel;";
    assert_eq!(finding_lines("src/channel/core/mod.rs", re_export), [1]);
    assert_eq!(finding_lines("src/channel/core/tests.rs", re_export), []);
    assert_eq!(finding_lines("src/channel/novel/mod.rs", ""), [1]);
    assert_eq!(finding_lines("src/planner/novel/mod.rs", ""), []);
}

#[test]
fn missing_module_docs_are_found() {
    let finding_lines = |text| finding_lines(rules::files_have_module_docs, "src/a.rs", text);
    assert_eq!(finding_lines("// none\n"), [1]);
    assert_eq!(finding_lines("\n//! Too late.\n"), [1]);
    assert_eq!(finding_lines("//! Its job.\n"), []);
}

#[test]
fn restricted_imports_are_found() {
    let finding_lines =
        |path, text| finding_lines(rules::restricted_imports_stay_in_their_module, path, text);
    let file = "src/log/file.rs";
    assert_eq!(finding_lines(file, "\nuse bincode::config;\n"), [2]);
    assert_eq!(
        finding_lines("src/log/codec.rs", "use bincode::config;\n"),
        []
    );
    assert_eq!(
        finding_lines(file, "use std::{fmt, fs::File};\nstd::fs::read(a);"),
        [1, 2]
    );
    assert_eq!(
        finding_lines(file, "#[cfg(test)]\nmod tests {\n    use std::fs;\n}\n"),
        []
    );
    assert_eq!(
        finding_lines(file, "use std::time::Duration;\nlet a: Instant;\n"),
        [2]
    );
    assert_eq!(finding_lines(file, "\nuse std::time::SystemTime;"), [2]);
    assert_eq!(
        finding_lines(file, "parking_lot::Mutex::new(rustix::time::a())"),
        [1, 1]
    );
    assert_eq!(
        finding_lines("src/sync.rs", "use parking_lot::Mutex;\n"),
        []
    );
    assert_eq!(finding_lines("cli/src/main.rs", "use std::fs;\n"), []);
}

#[test]
fn comments_and_literals_are_ignored() {
    let text = r##"
        // use crate::a;
        /* use crate::b; /* nested */ use crate::c; */
        const A: &str = "use crate::d; \" use crate::e;";
        const B: &str = r#"" crate::f "#;
        const C: (char, char, char) = ('"', '\'', '\\');
        fn g<'a>(a: &'a crate::h::I) {}
    "##;
    let source = Source::new("src/a.rs", text);
    let paths = source.paths();
    let crates: Vec<_> = paths
        .iter()
        .filter(|(_, path)| path.starts_with("crate"))
        .collect();
    assert_eq!(crates, [&(7, "crate::h::I".to_owned())]);
}
