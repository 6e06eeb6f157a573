//! Fuzzes the reader of scenario files.
#![no_main]

use deedbook_cli::parse_scenario;
use deedbook_test_support::fuzz::scenario;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    scenario::check(data, parse_scenario);
});
