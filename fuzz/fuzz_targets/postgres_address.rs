//! Fuzzes the parser of PostgreSQL addresses.
#![no_main]

use deedbook_postgres::fuzzing::parse_address;
use deedbook_test_support::fuzz::postgres_address;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    postgres_address::check(data, parse_address);
});
