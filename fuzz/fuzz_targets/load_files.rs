//! Fuzzes the readers of load reports, load topics and metrics.
#![no_main]

#[path = "../../tests/corpus/entries/load_files.rs"]
mod load_files;

libfuzzer_sys::fuzz_target!(|data: &[u8]| load_files::check(data));
