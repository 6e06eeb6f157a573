//! Checks the mechanical style rules.
//!
//! Each rule is a function from one file to findings. Each finding names file and line, and says
//! what to do. `self_tests` tests the rules on small files that break them.
#![cfg(test)]

mod cycles;
mod layers;
mod rules;
mod self_tests;
mod source;

use source::Source;
use std::fmt;
use std::fs;
use std::path::Path;
use std::sync::OnceLock;

/// Files that are exempt from a rule: the rule's name, the file, and why.
const EXCEPTIONS: [(&str, &str, &str); 0] = [];

/// Folders without sources: the output of git, builds and fuzzing, and data that is kept byte for
/// byte.
const SKIPPED: [&str; 6] = [
    ".git",
    "target",
    "fuzz/artifacts",
    "fuzz/corpus",
    "tests/data",
    "tests/golden",
];

/// A violation of a rule.
#[derive(Debug)]
struct Finding {
    path: String,
    line: usize,
    advice: String,
}

impl Finding {
    fn new(path: &str, line: usize, advice: String) -> Self {
        let path = path.to_owned();
        Self { path, line, advice }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.advice)
    }
}

/// All text files below a folder, in order of their paths, which are relative to the root.
fn collect_text_files(root: &Path, folder: &str, found: &mut Vec<(String, String)>) {
    let mut entries: Vec<_> = fs::read_dir(root.join(folder))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().into_string().unwrap();
        let path = if folder.is_empty() {
            name.clone()
        } else {
            format!("{folder}/{name}")
        };
        if SKIPPED.contains(&path.as_str()) || name == "target" || name == "Cargo.lock" {
            continue;
        }
        if entry.file_type().unwrap().is_dir() {
            // Cargo marks its target folders with this file.
            if !entry.path().join("CACHEDIR.TAG").exists() {
                collect_text_files(root, &path, found);
            }
        } else if let Ok(text) = fs::read_to_string(entry.path()) {
            found.push((path, text));
        }
    }
}

/// Every text of the repository, read once.
fn repository() -> &'static [(String, String)] {
    static TEXTS: OnceLock<Vec<(String, String)>> = OnceLock::new();
    TEXTS.get_or_init(|| {
        let mut found = Vec::new();
        collect_text_files(Path::new(env!("CARGO_MANIFEST_DIR")), "", &mut found);
        assert!(
            found.iter().any(|(path, _)| path == "src/lib.rs"),
            "the sources are missing"
        );
        found
    })
}

/// Every Rust file of the repository.
fn sources() -> &'static [Source<'static>] {
    static SOURCES: OnceLock<Vec<Source<'static>>> = OnceLock::new();
    SOURCES.get_or_init(|| {
        let files = repository()
            .iter()
            .filter(|(path, _)| path.ends_with(".rs"));
        files.map(|(path, text)| Source::new(path, text)).collect()
    })
}

/// Fails if there are findings, or if an exception is no longer needed.
fn report(rule: &str, mut findings: Vec<Finding>) {
    for (_, path, reason) in EXCEPTIONS.iter().filter(|(name, ..)| *name == rule) {
        let before = findings.len();
        findings.retain(|finding| finding.path != *path);
        assert!(
            findings.len() < before,
            "{path} now passes {rule}: remove the exception ({reason})"
        );
    }
    let lines: Vec<_> = findings.iter().map(Finding::to_string).collect();
    assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
}

/// Runs a rule over the texts of the repository.
fn check(rule: &str, find: impl Fn(&str, &str) -> Vec<Finding>) {
    let texts = repository().iter();
    report(
        rule,
        texts.flat_map(|(path, text)| find(path, text)).collect(),
    );
}

/// Runs a rule over all Rust files.
fn check_rust(rule: &str, find: impl Fn(&Source<'_>) -> Vec<Finding>) {
    report(rule, sources().iter().flat_map(find).collect());
}

#[test]
fn imports_follow_the_layers() {
    check_rust(
        "imports_follow_the_layers",
        layers::imports_follow_the_layers,
    );
    check_rust(
        "imports_follow_the_layers",
        layers::protocol_parts_are_ordered,
    );
}

#[test]
fn examples_use_join() {
    check_rust("examples_use_join", rules::examples_use_join);
}

#[test]
fn files_have_no_import_cycles() {
    cycles::check(sources());
}

#[test]
fn files_are_short() {
    for source in sources() {
        let lines = rules::file_lines(source);
        if lines > rules::FILE_LINES_SOFT {
            let path = source.path;
            println!(
                "{path}: {lines} lines, more than {}",
                rules::FILE_LINES_SOFT
            );
        }
    }
    check_rust("files_are_short", rules::files_are_short);
}

#[test]
fn files_have_module_docs() {
    check_rust("files_have_module_docs", rules::files_have_module_docs);
}

#[test]
fn test_names_are_descriptive() {
    check_rust(
        "test_names_are_descriptive",
        rules::test_names_are_descriptive,
    );
}

#[test]
fn restricted_imports_stay_in_their_module() {
    check_rust(
        "restricted_imports_stay_in_their_module",
        rules::restricted_imports_stay_in_their_module,
    );
}

#[test]
fn lines_fit_the_column_limit() {
    check(
        "lines_fit_the_column_limit",
        rules::lines_fit_the_column_limit,
    );
}

#[test]
fn banned_words_are_absent() {
    check("banned_words_are_absent", rules::banned_words_are_absent);
}
