//! Reports as real brokers write them: each oddity has one defined result and one note.

mod merging;

use super::*;
use crate::ids::{self, BundleId};
use serde_json::{Value, json};

const LOWER: &str = "acme/orders/0x00000000_0x80000000";
const UPPER: &str = "acme/orders/0x80000000_0xffffffff";

/// Returns a report that causes no notes.
fn plain() -> Value {
    let usage = json!({"usage": 50.0, "limit": 200.0});
    let stats = json!({
        "msgRateIn": 10.0, "msgRateOut": 20.0, "msgThroughputIn": 1000.0,
        "msgThroughputOut": 2000.0, "topics": 3, "producerCount": 4, "consumerCount": 5,
        "cacheSize": 6,
    });
    json!({
        "webServiceUrl": "http://broker-1:8080",
        "lastUpdate": 1_732_000_000_000_u64,
        "cpu": usage, "memory": usage, "directMemory": usage,
        "bandwidthIn": usage, "bandwidthOut": usage,
        "msgRateIn": 20.0, "msgRateOut": 40.0,
        "msgThroughputIn": 2000.0, "msgThroughputOut": 4000.0,
        "bundles": [LOWER, UPPER],
        "lastStats": {LOWER: stats, UPPER: stats},
        "brokerVersionString": "3.3.1",
    })
}

fn with(change: impl FnOnce(&mut Value)) -> Value {
    let mut report = plain();
    change(&mut report);
    report
}

fn read_json(value: &Value) -> Reading {
    read(value).unwrap()
}

/// Returns a bundle's load that causes no notes.
fn stats_with_topics(topics: u64) -> Value {
    let mut stats = plain()["lastStats"][LOWER].clone();
    stats["topics"] = json!(topics);
    stats
}

/// Returns why a well-formed text is not a usable report.
fn read_error(value: &Value) -> Error {
    match read(value) {
        Err(ReadError::Report(error)) => error,
        other => panic!("{other:?}"),
    }
}

/// Returns the notes as `kind: what`, without the broker's name.
fn notes(reading: &Reading) -> Vec<String> {
    let say = |note: &Note| format!("{}: {}", note.what.kind(), note.what);
    reading.notes.iter().map(say).collect()
}

fn bundle(text: &str) -> BundleId {
    text.parse().unwrap()
}

fn stats(reading: &Reading, name: &str) -> Option<BundleStats> {
    reading.report.bundles[&bundle(name)]
}

#[test]
fn good_report_is_read_without_notes() {
    let reading = read_json(&plain());
    assert_eq!(notes(&reading), [""; 0]);
    let report = &reading.report;
    assert_eq!(report.broker.as_str(), "broker-1:8080");
    assert_eq!(report.updated_ms, 1_732_000_000_000);
    assert_eq!(
        report.resources.direct_memory.map(Usage::percent),
        Some(25.0)
    );
    assert_eq!(report.traffic.throughput_out, 4000.0);
    let of_lower = stats(&reading, LOWER).unwrap();
    assert_eq!(
        (of_lower.topics, of_lower.producers, of_lower.consumers),
        (3, 4, 5)
    );
    assert_eq!(of_lower.traffic.message_rate_out, 20.0);
}

#[test]
fn older_form_gives_the_same_report() {
    let new = plain();
    let old = json!({
        "name": "broker-1:8080",
        "timestamp": new["lastUpdate"],
        "systemResourceUsage": {
            "cpu": new["cpu"], "memory": new["memory"], "directMemory": new["directMemory"],
            "bandwidthIn": new["bandwidthIn"], "bandwidthOut": new["bandwidthOut"],
        },
        "msgRateIn": 20.0, "msgRateOut": 40.0,
        "bundleStats": new["lastStats"],
        "loadReportType": "LoadReport",
    });
    let reading = read_json(&old);
    assert_eq!(reading.report, read_json(&new).report);
    // The old report has no totals of bytes and no list of names: both come from the bundles.
    assert_eq!(
        notes(&reading),
        [
            "no_bundle_list: the list of owned bundles is missing; every bundle with load counts as owned",
            "summed: msgThroughputIn is unknown; the sum over the bundles counts",
            "summed: msgThroughputOut is unknown; the sum over the bundles counts",
        ]
    );
}

#[test]
fn newer_field_name_wins_in_any_order() {
    let fields = [
        format!("\"lastStats\": {{{LOWER:?}: {}}}", stats_with_topics(1)),
        format!("\"bundleStats\": {{{LOWER:?}: {}}}", stats_with_topics(2)),
        "\"cpu\": {\"usage\": 1, \"limit\": 100}".to_owned(),
        "\"systemResourceUsage\": {\"cpu\": {\"usage\": 2, \"limit\": 100}}".to_owned(),
        "\"lastUpdate\": 1".to_owned(),
        "\"timestamp\": 2".to_owned(),
    ];
    let mut backwards = fields.clone();
    backwards.reverse();
    for order in [fields, backwards] {
        let text = format!("{{\"name\": \"b:1\", {}}}", order.join(","));
        let reading = read(&mut serde_json::Deserializer::from_str(&text)).unwrap();
        assert_eq!(stats(&reading, LOWER).unwrap().topics, 1);
        assert_eq!(reading.report.resources.cpu, Usage::new(1.0, 100.0));
        assert_eq!(reading.report.updated_ms, 1);
    }
}

#[test]
fn broker_is_host_and_port() {
    let name = |change: fn(&mut Value)| read_json(&with(change)).report.broker.to_string();
    assert_eq!(
        name(|r| r["webServiceUrl"] = json!("https://[::1]:8443/x")),
        "[::1]:8443"
    );
    assert_eq!(name(|r| r["name"] = json!("b:1")), "b:1");
    let only_tls = |r: &mut Value| {
        r["webServiceUrlTls"] = json!("https://b:8443");
        r["webServiceUrl"] = json!(null);
    };
    assert_eq!(name(only_tls), "b:8443");
    let refused = |change: fn(&mut Value)| read_error(&with(change));
    assert_eq!(refused(|r| r["webServiceUrl"] = json!("")), Error::NoBroker);
    let space = refused(|r| r["webServiceUrl"] = json!("http://b 1:8080"));
    assert!(matches!(
        space,
        Error::BadBroker(ids::Error::Character { found: ' ', .. })
    ));
    let long = refused(|r| r["name"] = json!("b".repeat(256)));
    assert!(matches!(
        long,
        Error::BadBroker(ids::Error::TooLong { bytes: 256, .. })
    ));
}

#[test]
fn percent_comes_from_usage_and_limit_alone() {
    let cpu = |value: Value| {
        let reading = read_json(&with(|r| r["cpu"] = value));
        (
            reading.report.resources.cpu.map(Usage::percent),
            notes(&reading).join(" "),
        )
    };
    // A percentage in the report is ignored.
    let contradicted = json!({"usage": 50.0, "limit": 200.0, "percentUsage": 0.0});
    assert_eq!(cpu(contradicted), (Some(25.0), String::new()));
    // Some reports say more than 100 %; the planner decides whether that counts.
    assert_eq!(cpu(json!({"usage": 1000, "limit": 800})).0, Some(125.0));
    let no_limit = "unknown_limit: the limit of cpu is unknown; cpu does not count";
    for value in [
        json!(null),
        json!({}),
        json!({"usage": 50.0, "limit": 0}),
        json!({"usage": 50.0, "limit": 1e-320}), // no percentage is that large
        json!({"usage": -1.0, "limit": -1.0}),
        json!({"usage": 50.0, "limit": "NaN"}),
        json!({"usage": "NaN", "limit": null}),
    ] {
        assert_eq!(cpu(value.clone()), (None, no_limit.to_owned()), "{value}");
    }
    let missing = with(|r| drop(r.as_object_mut().unwrap().remove("cpu")));
    assert_eq!(notes(&read_json(&missing)), [no_limit]);
    // An unknown usage must not look like an idle machine.
    for (value, note) in [
        (json!({"limit": 200}), "missing: cpu.usage is missing"),
        (
            json!({"usage": "NaN", "limit": 200}),
            "not_a_number: cpu.usage is \"NaN\", not a number; ignored",
        ),
        (
            json!({"usage": -1, "limit": 200}),
            "negative: cpu.usage is -1, less than 0; ignored",
        ),
    ] {
        assert_eq!(cpu(value.clone()), (None, note.to_owned()), "{value}");
    }
}

#[test]
fn rate_may_be_a_string_and_a_missing_rate_makes_load_unknown() {
    let rate = |value: Value| {
        let reading = read_json(&with(|r| r["lastStats"][LOWER]["msgRateIn"] = value));
        let rate = stats(&reading, LOWER).map(|stats| stats.traffic.message_rate_in);
        let kinds = reading.notes.iter().map(|note| note.what.kind());
        (rate, kinds.collect::<Vec<_>>().join(" "))
    };
    assert_eq!(rate(json!(7)), (Some(7.0), String::new()));
    assert_eq!(
        rate(json!(" 7.5 ")),
        (Some(7.5), "number_as_text".to_owned())
    );
    for (value, note) in [
        (json!("NaN"), "not_a_number"),
        (json!("Infinity"), "not_a_number"),
        (json!("-Infinity"), "not_a_number"),
        (json!("much"), "not_a_number"),
        (json!(""), "not_a_number"),
        (json!(1e300), "not_a_number"),
        (json!(true), "not_a_number"),
        (json!([1]), "not_a_number"),
        (json!({"a": 1}), "not_a_number"),
        (json!(null), "missing"),
        (json!(-3), "negative"),
        (json!("-3"), "negative"),
    ] {
        assert_eq!(
            rate(value.clone()),
            (None, format!("{note} no_data")),
            "{value}"
        );
    }
}

#[test]
fn unknown_count_does_not_hide_the_load() {
    let reading = read_json(&with(|r| r["lastStats"][LOWER]["topics"] = json!("NaN")));
    let expected = format!("not_a_number: topics of {LOWER} is \"NaN\", not a number; ignored");
    assert_eq!(notes(&reading), [expected]);
    assert_eq!(stats(&reading, LOWER).unwrap().topics, 0);
}

#[test]
fn missing_totals_are_summed_and_a_missing_time_is_the_oldest() {
    let reading = read_json(&with(|r| {
        r["msgRateIn"] = json!(null);
        r["lastUpdate"] = json!(null);
    }));
    assert_eq!(reading.report.traffic.message_rate_in, 20.0);
    assert_eq!(reading.report.updated_ms, 0);
    assert_eq!(
        notes(&reading),
        [
            "no_time: the report has no time; it counts as the oldest",
            "summed: msgRateIn is unknown; the sum over the bundles counts",
        ]
    );
}

/// Pulsar's older `LoadReport` has message rates in its throughput fields.
#[test]
fn total_below_the_sum_over_the_bundles_does_not_count() {
    let reading = read_json(&with(|r| r["msgThroughputIn"] = json!(20.0)));
    assert_eq!(reading.report.traffic.throughput_in, 2000.0);
    let expected =
        "below_sum: msgThroughputIn is 20, less than the sum over the bundles, which counts";
    assert_eq!(notes(&reading), [expected]);
    // Rounding is not a contradiction, and a broker may have traffic in addition to that of its
    // bundles.
    for total in [1999.0, 9000.0] {
        let reading = read_json(&with(|r| r["msgThroughputIn"] = json!(total)));
        assert_eq!(reading.report.traffic.throughput_in, total);
    }
}

#[test]
fn health_check_of_a_broker_needs_no_note() {
    let name = "pulsar/east/broker-1:8080/0x00000000_0xffffffff";
    let reading = read_json(&with(|r| {
        r["bundles"] = json!([LOWER, UPPER, name]);
        r["lastStats"][name] = r["lastStats"][LOWER].clone();
    }));
    assert_eq!(notes(&reading), [""; 0]);
    assert_eq!(reading.report.bundles.len(), 2);
}

#[test]
fn bundles_without_owner_are_ignored_and_those_without_load_stay() {
    let reading = read_json(&with(|r| {
        r["bundles"] = json!([UPPER, "acme/other/0x00000000_0xffffffff"])
    }));
    let names: Vec<_> = reading
        .report
        .bundles
        .keys()
        .map(BundleId::to_string)
        .collect();
    assert_eq!(names, [UPPER, "acme/other/0x00000000_0xffffffff"]);
    assert_eq!(stats(&reading, "acme/other/0x00000000_0xffffffff"), None);
    assert_eq!(
        notes(&reading),
        [
            "no_data: the load of acme/other/0x00000000_0xffffffff is unknown; it cannot be moved"
                .to_owned(),
            format!("not_owned: {LOWER} has load, but the broker no longer owns it; ignored"),
        ]
    );
}

#[test]
fn other_spellings_are_normalised() {
    for (found, expected) in [
        ("acme/orders/0X00000000_0x80000000", LOWER),
        ("acme/orders/0x0_0x80000000", LOWER),
        (" acme/orders/0x80000000_0xFFFFFFFF", UPPER),
        ("acme/orders/0x0080000000_0x00ffffffff", UPPER),
    ] {
        let reading = read_json(&with(|r| {
            r["lastStats"] = json!({found: r["lastStats"][LOWER]});
            r["bundles"] = json!([found]);
        }));
        assert!(stats(&reading, expected).is_some(), "{found}");
        // One note for both places.
        assert_eq!(
            notes(&reading),
            [format!("respelled: {found:?} was read as {expected}")]
        );
    }
    for bad in [
        "acme/orders/00000000_80000000",
        "acme/orders/0x+0000000_0x80000000",
        "acme/orders/0x0_0x1ffffffff",
        "acme/orders/0x_0x80000000",
        "acme/orders/0x80000000_0x00000000",
        "acme/orders",
        "cluster/acme/orders/0x00000000_0x80000000",
        "",
    ] {
        let reading = read_json(&with(|r| r["bundles"] = json!([bad])));
        assert_eq!(reading.report.bundles.len(), 0, "{bad}");
        assert!(matches!(&reading.notes[0].what, Issue::BadBundle { found, .. } if found == bad));
    }
    let long = "x".repeat(1 << 20);
    let reading = read_json(&with(|r| r["bundles"] = json!([long])));
    assert!(notes(&reading)[0].len() < 400);
}

#[test]
fn canonical_spelling_of_a_bundle_wins() {
    // Objects keep the order of the text here: what counts must not depend on it.
    for order in [
        [LOWER, "acme/orders/0x0_0x80000000"],
        ["acme/orders/0x0_0x80000000", LOWER],
    ] {
        let topics = |name: &str| if name == LOWER { 1 } else { 2 };
        let entry = |name: &&str| format!("{name:?}: {}", stats_with_topics(topics(name)));
        let entries: Vec<_> = order.iter().map(entry).collect();
        let text = format!(
            "{{\"name\": \"b:1\", \"bundles\": [{LOWER:?}], \"lastStats\": {{{}}}}}",
            entries.join(",")
        );
        let reading = read(&mut serde_json::Deserializer::from_str(&text)).unwrap();
        assert_eq!(stats(&reading, LOWER).unwrap().topics, 1);
        let repeated: Vec<_> = notes(&reading)
            .into_iter()
            .filter(|n| n.starts_with("repeated"))
            .collect();
        assert_eq!(repeated.len(), 1, "{order:?}");
    }
}

#[test]
fn unknown_fields_are_named_up_to_a_limit() {
    let reading = read_json(&with(|r| r["msgratein"] = json!({"deep": [1, 2]})));
    assert_eq!(
        notes(&reading),
        ["unknown_field: the field \"msgratein\" is unknown; ignored"]
    );
    let reading = read_json(&with(|r| {
        (0..30).for_each(|i| r[format!("x{i}")] = json!(i))
    }));
    assert_eq!(reading.notes.len(), 21);
    let last = reading.notes.last().unwrap();
    assert_eq!(last.what, Issue::MoreUnknownFields { count: 10 });
}

#[test]
fn text_without_a_report_is_an_error() {
    for other in [
        json!({}),
        json!({"webServiceUrl": "http://b:1"}),
        json!({"a": 1}),
    ] {
        assert_eq!(read_error(&other), Error::NoReport, "{other}");
    }
    for other in [json!([]), json!(1), json!("x"), json!(null)] {
        assert!(matches!(read(&other), Err(ReadError::Format(_))), "{other}");
    }
    let nested = with(|r| r["lastStats"] = json!([1]));
    assert!(matches!(read(&nested), Err(ReadError::Format(_))));
}

#[test]
fn too_many_bundles_are_an_error_with_their_number() {
    let names: Vec<_> = (0..=REPORT_BUNDLES_MAX).map(|i| format!("b{i}")).collect();
    let count = REPORT_BUNDLES_MAX + 1;
    let max = REPORT_BUNDLES_MAX;
    let refused = read_error(&with(|r| r["bundles"] = json!(names)));
    assert_eq!(refused, Error::TooManyBundles { count, max });
}

#[test]
fn report_survives_a_round_trip() {
    let odd = with(|r| {
        r["cpu"] = json!(null);
        r["bandwidthIn"] = json!({"usage": 3, "limit": -1});
        r["bundles"] = json!([UPPER, "acme/other/0x0_0xffffffff"]);
        r["msgRateIn"] = json!("NaN");
        r["msgRateOut"] = json!("0.1");
    });
    for report in [plain(), odd] {
        let first = read_json(&report).report;
        let written = serde_json::to_string(&first).unwrap();
        let second = read(&mut serde_json::Deserializer::from_str(&written))
            .unwrap()
            .report;
        assert_eq!(second, first);
        assert_eq!(serde_json::to_string(&second).unwrap(), written);
    }
}
