//! Fuzzes the reader of ownership events, and their import.
#![no_main]

use deedbook_test_support::fuzz::import;

libfuzzer_sys::fuzz_target!(|data: &[u8]| import::check(data));
