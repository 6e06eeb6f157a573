//! Replays the fuzz corpus of the command's readers.

use super::root;
use std::fs;
use std::path::PathBuf;

mod broker_conf;
mod event_files;
mod load_files;
mod load_table;
mod postgres_address;
mod postgres_passfile;
mod scenario;

fn replay(target: &str, check: fn(&[u8])) {
    let files = fs::read_dir(root().join("fuzz/corpus").join(target)).unwrap();
    let mut files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    files.sort();
    assert!(!files.is_empty(), "there is no corpus");
    for file in files {
        println!(
            "cargo fuzz run --sanitizer none {target} {}",
            file.display()
        );
        check(&fs::read(&file).unwrap());
    }
}

#[test]
fn broker_settings_corpus_is_replayed() {
    replay("broker_conf", broker_conf::check);
}

#[test]
fn event_file_corpus_is_replayed() {
    replay("event_files", event_files::check);
}

#[test]
fn load_file_corpus_is_replayed() {
    replay("load_files", load_files::check);
}

#[test]
fn load_table_corpus_is_replayed() {
    replay("load_table", load_table::check);
}

#[test]
fn scenario_corpus_is_replayed() {
    replay("scenario", scenario::check);
}

#[test]
fn postgres_address_corpus_is_replayed() {
    replay("postgres_address", postgres_address::check);
}

#[test]
fn postgres_passfile_corpus_is_replayed() {
    replay("postgres_passfile", postgres_passfile::check);
}
