//! Fuzzes the reader of PostgreSQL's password files.
#![no_main]

#[path = "../../cli/tests/command/corpus/postgres_passfile.rs"]
mod postgres_passfile;

libfuzzer_sys::fuzz_target!(|data: &[u8]| postgres_passfile::check(data));
