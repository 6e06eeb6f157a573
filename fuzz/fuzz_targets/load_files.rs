//! Fuzzes the readers of load reports, load topics and metrics.
#![no_main]

use deedbook_cli::readers;
use deedbook_test_support::fuzz::load_files;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    load_files::check(data, readers::load);
});
