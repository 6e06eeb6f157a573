//! Fuzzes the codec.
#![no_main]
#![allow(clippy::indexing_slicing, reason = "a broken property is a panic")]

#[path = "../../tests/corpus/entries/bytes.rs"]
mod bytes;
#[path = "../../tests/corpus/entries/entry.rs"]
mod entry;

libfuzzer_sys::fuzz_target!(|data: &[u8]| entry::check(data));
