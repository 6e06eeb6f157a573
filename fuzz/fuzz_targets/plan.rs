//! Fuzzes the planner.
#![no_main]

use deedbook_test_support::fuzz::plan;

libfuzzer_sys::fuzz_target!(|data: &[u8]| plan::check(data));
