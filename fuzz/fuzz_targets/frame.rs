//! Fuzzes the files of a log.
#![no_main]

use deedbook_test_support::fuzz::frame;

libfuzzer_sys::fuzz_target!(|data: &[u8]| frame::check(data));
