//! Fuzzes the reader of tables of time, shard and load.
#![no_main]

#[path = "../../cli/tests/command/corpus/load_table.rs"]
mod load_table;

libfuzzer_sys::fuzz_target!(|data: &[u8]| load_table::check(data));
