//! Fuzzes the readers of load reports, load topics and metrics.
#![no_main]

#[path = "../../cli/tests/command/corpus/load_files.rs"]
mod load_files;

libfuzzer_sys::fuzz_target!(|data: &[u8]| load_files::check(data));
