//! Fuzzes the codec.
#![no_main]

use deedbook_test_support::fuzz::entry;

libfuzzer_sys::fuzz_target!(|data: &[u8]| entry::check(data));
