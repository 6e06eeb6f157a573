//! Fuzzes the reader of load reports.
#![no_main]

use deedbook_test_support::fuzz::load_report;

libfuzzer_sys::fuzz_target!(|data: &[u8]| load_report::check(data));
