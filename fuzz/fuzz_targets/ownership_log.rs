//! Fuzzes writes, compactions, reopenings and disk faults of an `OwnershipLog`.
#![no_main]

use deedbook_test_support::fuzz::ownership_log;

libfuzzer_sys::fuzz_target!(|data: &[u8]| ownership_log::check(data));
