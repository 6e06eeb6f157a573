//! Fuzzes the reader of ownership event files.
#![no_main]

#[path = "../../tests/corpus/entries/event_files.rs"]
mod event_files;

libfuzzer_sys::fuzz_target!(|data: &[u8]| event_files::check(data));
