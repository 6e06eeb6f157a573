//! Fuzzes the table, with arbitrary histories.
#![no_main]

use deedbook_test_support::fuzz::table_apply;

libfuzzer_sys::fuzz_target!(|data: &[u8]| table_apply::check(data));
