//! Merging reports: which one counts, and who owns each bundle.

use super::{LOWER, UPPER, bundle, plain, read_json};
use crate::ids::{BrokerId, BundleId};
use crate::pulsar::reports::{BROKERS_MAX, Error, Note, Reading, merge};
use std::time::Duration;

/// Returns a report of a broker that owns the named bundles.
fn reading(broker: &str, updated_ms: u64, bundles: &[&str]) -> Reading {
    let mut reading = read_json(&plain());
    reading.report.broker = broker.parse().unwrap();
    reading.report.updated_ms = updated_ms;
    reading.report.bundles = bundles.iter().map(|name| (bundle(name), None)).collect();
    reading
}

#[test]
fn bundle_goes_to_the_newer_report_in_any_order() {
    let a = reading("a:1", 1_000, &[LOWER, UPPER]);
    let b = reading("b:1", 2_000, &[UPPER]);
    let merged = merge([a.clone(), b.clone()], None).unwrap();
    assert_eq!(merged, merge([b, a], None).unwrap());
    let owned = |broker: &str| -> Vec<_> {
        merged.reports[&BrokerId::new(broker).unwrap()]
            .bundles
            .keys()
            .map(BundleId::to_string)
            .collect()
    };
    assert_eq!(
        (owned("a:1"), owned("b:1")),
        (vec![LOWER.to_owned()], vec![UPPER.to_owned()])
    );
    let texts: Vec<_> = merged.notes.iter().map(Note::to_string).collect();
    let expected = format!("a:1: {UPPER} is also in the report of b:1, which counts; ignored here");
    assert_eq!(texts, [expected]);
    // Between equally old reports the names decide.
    let tie = [reading("b:1", 5, &[UPPER]), reading("a:1", 5, &[UPPER])];
    assert!(
        merge(tie, None).unwrap().reports[&BrokerId::new("b:1").unwrap()]
            .bundles
            .is_empty()
    );
}

#[test]
fn newer_report_of_a_broker_wins_in_any_order() {
    let old = reading("a:1", 1_000, &[LOWER]);
    let new = reading("a:1", 3_500, &[UPPER]);
    let same_time = reading("a:1", 3_500, &[LOWER]);
    let merged = merge([old.clone(), new.clone()], None).unwrap();
    assert_eq!(merged, merge([new.clone(), old], None).unwrap());
    assert_eq!(merged.reports[&BrokerId::new("a:1").unwrap()], new.report);
    let expected = "a:1: another report of this broker counts; this one, 2.5 s older, is ignored";
    assert_eq!(merged.notes[0].to_string(), expected);
    let both = merge([new.clone(), same_time.clone()], None).unwrap();
    assert_eq!(both, merge([same_time, new], None).unwrap());
}

#[test]
fn stale_reports_are_ignored_only_on_demand() {
    let readings = [
        reading("a:1", 1_000, &[LOWER]),
        reading("b:1", 61_000, &[UPPER]),
    ];
    let reports = |max| merge(readings.clone(), max).unwrap().reports.len();
    assert_eq!(reports(None), 2);
    assert_eq!(reports(Some(Duration::from_secs(60))), 2);
    let merged = merge(readings.clone(), Some(Duration::from_secs(59))).unwrap();
    assert_eq!(merged.reports.len(), 1);
    assert_eq!(merged.notes[0].what.kind(), "stale");
}

#[test]
fn cluster_size_is_limited() {
    let one = reading("a:1", 1, &[]);
    let many = std::iter::repeat_n(one, BROKERS_MAX + 1);
    assert_eq!(
        merge(many, None),
        Err(Error::TooManyBrokers { max: BROKERS_MAX })
    );
}
