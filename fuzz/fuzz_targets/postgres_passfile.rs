//! Fuzzes the reader of PostgreSQL's password files.
#![no_main]

use deedbook_postgres::fuzzing::{find_password, parse_address};
use deedbook_test_support::fuzz::postgres_passfile;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    postgres_passfile::check(data, parse_address, find_password);
});
