//! Fuzzes the reader of tables of time, shard and load.
#![no_main]

use deedbook_cli::readers;
use deedbook_test_support::fuzz::load_table;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    load_table::check(data, readers::load_table);
});
