//! Fuzzes the reader of ownership event files.
#![no_main]

use deedbook_cli::readers;
use deedbook_test_support::fuzz::event_files;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    event_files::check(data, readers::events);
});
