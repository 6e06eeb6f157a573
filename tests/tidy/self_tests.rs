//! The rules themselves, tested on small files that break them.

use crate::source::Source;
use crate::{Finding, cycles, layers, rules};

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

/// The files of each import cycle.
fn cycles_of(files: &[(&str, &str)]) -> Vec<Vec<String>> {
    let sources: Vec<_> = (files.iter())
        .map(|(path, text)| Source::new(path, text))
        .collect();
    let finding_lines = cycles::cycles(&sources).into_iter();
    let names = |cycle: cycles::Cycle<'_>| cycle.files.into_iter().map(str::to_owned).collect();
    finding_lines.map(names).collect()
}

#[test]
fn import_cycles_are_found() {
    let (a, b, c) = ("src/x/a.rs", "src/x/b.rs", "src/x/c.rs");
    let root = ("src/x/mod.rs", "mod a;\nmod b;\nmod c;\npub use a::A;\n");
    let two = [
        root,
        (a, "use super::b::B;\nstruct A;"),
        (b, "use super::A;\nstruct B;"),
    ];
    assert_eq!(cycles_of(&two), [[a, b]]);
    let three = [
        root,
        (a, "struct A;\nfn f() { crate::x::b::g() }"),
        (b, "use super::c;\nfn g() { c::h() }"),
        (c, "use crate::x::{A as Other};\nfn h(_: Other) {}"),
    ];
    assert_eq!(cycles_of(&three), [[a, b, c]]);
    assert_eq!(cycles_of(&three[..3]), [] as [Vec<String>; 0]);
}

#[test]
fn acyclic_imports_pass() {
    let none: [Vec<String>; 0] = [];
    let (parent, child) = ("src/x/mod.rs", "src/x/a.rs");
    // A parent holds what its children share.
    let family = [
        (parent, "mod a;\nuse a::A;\nstruct P(A);"),
        (child, "use super::P;\nstruct A;"),
    ];
    assert_eq!(cycles_of(&family), none);
    // Unit tests may import anything, and `super` in an inline module is its file.
    let test = "struct B;\n#[cfg(test)]\nmod tests {\n    use super::super::a::A;\n}\n";
    let inline = "struct B;\nmod inner {\n    use super::B;\n}\n";
    for text in [test, inline] {
        let files = [
            ("src/a.rs", "use crate::b::B;\nstruct A;"),
            ("src/b.rs", text),
        ];
        assert_eq!(cycles_of(&files), none);
    }
    // The same names in two crates.
    let crates = [
        ("src/a.rs", "use crate::b::B;\nstruct A;"),
        ("cli/src/b.rs", "use crate::a::A;\nstruct B;"),
    ];
    assert_eq!(cycles_of(&crates), none);
}

#[test]
fn long_files_are_found() {
    let file = |text: &str| finding_lines(rules::files_are_short, "src/a.rs", text);
    let tests = format!("#[cfg(test)]\nmod tests {{\n{}}}\n", "\n".repeat(600));
    assert_eq!(file(&"\n".repeat(501)), [1]);
    assert_eq!(file(&("\n".repeat(500) + &tests)), []);
}

#[test]
fn missing_module_docs_are_found() {
    let finding_lines = |text| finding_lines(rules::files_have_module_docs, "src/a.rs", text);
    assert_eq!(finding_lines("// none\n"), [1]);
    assert_eq!(finding_lines("\n//! Too late.\n"), [1]);
    assert_eq!(finding_lines("//! Its job.\n"), []);
}

#[test]
fn numbered_test_names_are_found() {
    let finding_lines = |name| {
        let text = format!("\nfn {name}() {{}}\n");
        finding_lines(rules::test_names_are_descriptive, "tests/a.rs", &text)
    };
    for name in ["b13_a_name", "ct_20_the_last", "ch_08_ch_26_it"] {
        assert_eq!(finding_lines(name), [2], "{name}");
    }
    for name in [
        "a_13th_name",
        "of_two_one_stands",
        "a7",
        "seeds_from_50",
        "utf8_names",
    ] {
        assert_eq!(finding_lines(name), [], "{name}");
    }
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
fn wide_lines_are_found() {
    let finding_lines = |path, line: &str, count| {
        lines(rules::lines_fit_the_column_limit(path, &line.repeat(count)))
    };
    assert_eq!(finding_lines("a.rs", "x", 101), [1]);
    assert_eq!(finding_lines("a.rs", "é", 100), []);
    assert_eq!(finding_lines("a.rs", "//! | x ", 20), []);
    assert_eq!(finding_lines("a.rs", "    #[error(\"x y\")]", 10), []);
    assert_eq!(finding_lines("a.rs", "// #[error(\"x y\")]", 10), [1]);
    assert_eq!(finding_lines("a.md", "x", 121), [1]);
    assert_eq!(finding_lines("a.md", "| x ", 40), []);
    assert_eq!(finding_lines("a.md", "[x](y) ", 40), []);
}

#[test]
fn banned_words_are_found() {
    let finding_lines = |text| lines(rules::banned_words_are_absent("a.sh", text));
    assert_eq!(finding_lines(concat!("fine\n// TO", "DO: later\n")), [2]);
    assert_eq!(
        finding_lines(concat!("cd /ho", "me/someone\nTO", "DOS")),
        [1]
    );
    assert_eq!(finding_lines(concat!("let a = todo", "!();")), [1]);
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
