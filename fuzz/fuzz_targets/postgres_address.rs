//! Fuzzes the parser of PostgreSQL addresses.
#![no_main]

#[path = "../../cli/tests/command/corpus/postgres_address.rs"]
mod postgres_address;

libfuzzer_sys::fuzz_target!(|data: &[u8]| postgres_address::check(data));
