//! Fuzzes the snapshot reader.
#![no_main]

use deedbook_test_support::fuzz::snapshot;

libfuzzer_sys::fuzz_target!(|data: &[u8]| snapshot::check(data));
