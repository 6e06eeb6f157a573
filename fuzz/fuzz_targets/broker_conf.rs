//! Fuzzes the reader of broker settings: properties, JSON or YAML.
#![no_main]

use deedbook_cli::readers;
use deedbook_test_support::fuzz::broker_conf;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    broker_conf::check(data, readers::broker_conf);
});
