//! Fuzzes one broker's protocol, with inputs in any order.
#![no_main]
#![allow(clippy::indexing_slicing, reason = "a broken property is a panic")]

#[path = "../../tests/corpus/entries/bytes.rs"]
mod bytes;
#[path = "../../tests/corpus/entries/drafts.rs"]
mod drafts;
#[path = "../../tests/corpus/entries/protocol.rs"]
mod protocol;

libfuzzer_sys::fuzz_target!(|data: &[u8]| protocol::check(data));
