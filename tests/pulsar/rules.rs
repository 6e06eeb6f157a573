//! Under Pulsar's rule sets, the library accepts and drops the same ownership records as Pulsar
//! did in the recordings of `tests/data`. `tests/table/transitions.rs` covers the same situations
//! under the native rules.

use crate::sample;
use deedbook::pulsar::rules::{PULSAR_METADATA_STORE, PULSAR_SYSTEM_TOPIC, PulsarRecord};
use deedbook::state::State;
use deedbook_test_support::vectors::ownership::{CONFLICTS, STATES, judge_conflict, judge_file};
use deedbook_test_support::vectors::summary::Agreement;
use serde_json::Value;
use std::fs;
use std::path::Path;

fn read(directory: &Path, file: &str) -> String {
    fs::read_to_string(directory.join(file)).unwrap()
}

#[test]
fn rules_match_recorded_conflicts_and_tables() {
    for (file, least) in [
        (format!("{CONFLICTS}.jsonl"), 1_500),
        (format!("{STATES}.json"), 250),
    ] {
        let summary = judge_file(&sample().join(&file)).unwrap().unwrap();
        println!("{file}: {summary}");
        assert_eq!(summary.different, 0, "{:?}", summary.differences);
        assert!(summary.exact > least, "{summary}");
    }
}

/// Tests the comparison itself: each inverted decision must be reported as different.
#[test]
fn inverted_recording_is_reported_as_different() {
    let text = read(&sample(), &format!("{CONFLICTS}.jsonl"));
    for line in text.lines() {
        let mut row: Vec<Value> = serde_json::from_str(line).unwrap();
        let last = row.last_mut().unwrap();
        *last = Value::Bool(*last != Value::Bool(true));
        let turned = Value::from(row).to_string();
        let agreement = judge_conflict(&turned).unwrap();
        assert!(matches!(agreement, Agreement::Different(_)), "{turned}");
    }
}

/// An owned record needs a broker, and an empty name is not one.
#[test]
fn owned_record_names_a_broker() {
    for name in [None, Some("")] {
        let name: Option<Box<str>> = name.map(Into::into);
        let nobody = PulsarRecord {
            state: State::Owned,
            destination: name.clone(),
            source: name,
            version: 1,
            forced: false,
        };
        assert!(!nobody.is_well_formed());
        let state = State::Free;
        assert!(PulsarRecord { state, ..nobody }.is_well_formed());
    }
}

/// The manual has the table of the system topic, and says how that of the metadata store differs.
#[test]
fn documented_tables_match_the_code() {
    let page = read(Path::new(env!("CARGO_MANIFEST_DIR")), "docs/import.md");
    let table = PULSAR_SYSTEM_TOPIC.to_markdown();
    assert!(page.contains(&table), "the table is to be:\n{table}");

    let is_topic_only = |row: &str| {
        row.starts_with("| Free | Init |")
            || row.starts_with("| Init |") && !row.starts_with("| Init | Assigning |")
    };
    let shared = table.lines().filter(|row| !is_topic_only(row));
    let store = PULSAR_METADATA_STORE.to_markdown();
    assert_eq!(Vec::from_iter(store.lines()), Vec::from_iter(shared));
}
