//! Fuzzes the table, with arbitrary histories.
#![no_main]
#![allow(clippy::indexing_slicing, reason = "a broken property is a panic")]

#[path = "../../tests/corpus/entries/blocks.rs"]
mod blocks;
#[path = "../../tests/corpus/entries/bytes.rs"]
mod bytes;
#[path = "../../tests/corpus/entries/drafts.rs"]
mod drafts;
#[path = "../../tests/support/model/mod.rs"]
mod model;
#[path = "../../tests/corpus/entries/table_apply.rs"]
mod table_apply;

libfuzzer_sys::fuzz_target!(|data: &[u8]| table_apply::check(data));
