//! Fuzzes the snapshot reader.
#![no_main]
#![allow(clippy::indexing_slicing, reason = "a broken property is a panic")]

#[path = "../../tests/corpus/entries/blocks.rs"]
mod blocks;
#[path = "../../tests/corpus/entries/bytes.rs"]
mod bytes;
#[path = "../../tests/corpus/entries/snapshot.rs"]
mod snapshot;

libfuzzer_sys::fuzz_target!(|data: &[u8]| snapshot::check(data));
