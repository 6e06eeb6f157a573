//! Replays the corpus of every fuzz target without a fuzzer. Inputs that once failed stay in the
//! corpus as regression tests.
#![cfg(test)]

use deedbook_test_support::fuzz;
use std::fs;
use std::path::{Path, PathBuf};

type Target = fn(&[u8]);

/// The targets by name.
const TARGETS: [(&str, Target); 9] = [
    ("entry", fuzz::entry::check),
    ("frame", fuzz::frame::check),
    ("import", fuzz::import::check),
    ("load_report", fuzz::load_report::check),
    ("ownership_log", fuzz::ownership_log::check),
    ("plan", fuzz::plan::check),
    ("protocol", fuzz::protocol::check),
    ("snapshot", fuzz::snapshot::check),
    ("table_apply", fuzz::table_apply::check),
];

/// The targets of the command's readers; `cli/tests/command/corpus.rs` replays them.
const CLI_TARGETS: [&str; 7] = [
    "broker_conf",
    "event_files",
    "load_files",
    "load_table",
    "postgres_address",
    "postgres_passfile",
    "scenario",
];

/// The maximum size of a committed corpus, in bytes.
const CORPUS_BYTES_MAX: usize = 512 << 10;

fn fuzz_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz")
}

/// The files of a directory, in order of their names.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory)
        .unwrap_or_else(|error| panic!("{}: {error}", directory.display()))
        .map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = entries.collect();
    files.sort();
    files
}

/// Runs a target over each of its files, and says which one it is if it fails.
fn replay(name: &str) {
    let (_, check) = TARGETS
        .into_iter()
        .find(|(known, _)| *known == name)
        .unwrap();
    let files = files(&fuzz_dir().join("corpus").join(name));
    assert!(!files.is_empty(), "the target {name} has no corpus");
    for file in files {
        let data = fs::read(&file).unwrap();
        println!("cargo fuzz run --sanitizer none {name} {}", file.display());
        check(&data);
    }
    // Inputs that every target must handle.
    for data in [&b""[..], &[0; 64], &[0xff; 64]] {
        check(data);
    }
}

#[test]
fn entry_corpus_passes() {
    replay("entry");
}

#[test]
fn frame_corpus_passes() {
    replay("frame");
}

#[test]
fn import_corpus_passes() {
    replay("import");
}

#[test]
fn load_report_corpus_passes() {
    replay("load_report");
}

#[test]
fn ownership_log_corpus_passes() {
    replay("ownership_log");
}

#[test]
fn plan_corpus_passes() {
    replay("plan");
}

#[test]
fn protocol_corpus_passes() {
    replay("protocol");
}

#[test]
fn snapshot_corpus_passes() {
    replay("snapshot");
}

#[test]
fn table_apply_corpus_passes() {
    replay("table_apply");
}

/// The names of all targets, in order.
fn all() -> Vec<&'static str> {
    let mut names: Vec<_> = TARGETS.iter().map(|(name, _)| *name).collect();
    names.extend(CLI_TARGETS);
    names.sort_unstable();
    names
}

#[test]
fn every_target_is_replayed() {
    let names = |directory: &str| -> Vec<String> {
        let files = files(&fuzz_dir().join(directory)).into_iter();
        files
            .map(|file| file.file_stem().unwrap().to_str().unwrap().to_owned())
            .collect()
    };
    let known = all();
    assert_eq!(names("fuzz_targets"), known, "targets");
    assert_eq!(names("corpus"), known, "directories of the corpus");
}

#[test]
fn corpus_is_within_its_size_limit() {
    let names = all().into_iter();
    let files = names.flat_map(|name| files(&fuzz_dir().join("corpus").join(name)));
    let bytes: usize = files.map(|file| fs::read(file).unwrap().len()).sum();
    assert!(bytes <= CORPUS_BYTES_MAX, "{bytes} bytes; prune it");
}
