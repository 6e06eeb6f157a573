//! Fuzzes the reader of broker settings: properties, JSON or YAML.
#![no_main]

#[path = "../../cli/tests/command/corpus/broker_conf.rs"]
mod broker_conf;

libfuzzer_sys::fuzz_target!(|data: &[u8]| broker_conf::check(data));
