//! Fuzzes one broker's protocol, with inputs in any order.
#![no_main]

use deedbook_test_support::fuzz::protocol;

libfuzzer_sys::fuzz_target!(|data: &[u8]| protocol::check(data));
