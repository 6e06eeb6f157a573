//! Fuzzes the reader of ownership event files.
#![no_main]

#[path = "../../cli/tests/command/corpus/event_files.rs"]
mod event_files;

libfuzzer_sys::fuzz_target!(|data: &[u8]| event_files::check(data));
