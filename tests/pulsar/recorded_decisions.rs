//! In reference mode the planner makes the decisions of Apache Pulsar that are recorded in
//! `tests/data`. To test the comparison itself, single values of the recordings are changed, and
//! each change must be detected.

use crate::sample;
use deedbook_test_support::vectors;
use deedbook_test_support::vectors::cluster::{Cluster, RoundInput};
use deedbook_test_support::vectors::summary::Summary;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

const FLAGS: [&str; 3] = [
    "order_dependent_from",
    "list_order_dependent_from",
    "float_sensitive_from",
];
const FILES: [&str; 10] = [
    "avg_shedder.jsonl",
    "placement_avg_select.jsonl",
    "threshold_shedder.jsonl",
    "overload_shedder.jsonl",
    "uniform_shedder.jsonl",
    "transfer_shedder.jsonl",
    "placement_long_term_rate.jsonl",
    "placement_resource_usage.jsonl",
    "placement_resource_usage_ext.jsonl",
    "placement_round_robin.jsonl",
];

fn scenarios(directory: &Path, file: &str) -> Vec<Value> {
    let text = fs::read_to_string(directory.join(file)).unwrap();
    let parse = |line| serde_json::from_str(line).unwrap();
    text.lines().map(parse).collect()
}

fn judge(scenario: &Value) -> Summary {
    // This name matches no kind of file, so the content must decide.
    vectors::judge(Path::new("one scenario"), scenario.to_string().as_bytes()).unwrap()
}

#[test]
fn reference_mode_matches_recorded_decisions() {
    let mut judged = 0;
    for file in vectors::known_files(&sample()).unwrap() {
        let summary = vectors::judge_file(&file).unwrap();
        println!("{}: {summary}", file.display());
        assert_eq!(summary.different, 0, "{:?}", summary.differences);
        assert!(summary.exact > 0, "{}: {summary}", file.display());
        judged += 1;
    }
    assert!(judged >= FILES.len(), "no files to judge");
}

#[test]
fn recordings_use_every_flag() {
    let shed = scenarios(&sample(), FILES[0]);
    for flag in FLAGS {
        assert!(shed.iter().any(|line| line.get(flag).is_some()), "{flag}");
    }
}

/// The round from which a flag of a scenario applies.
fn from(scenario: &Value, flag: &str) -> usize {
    let from = scenario.get(flag).and_then(Value::as_u64);
    from.map_or(usize::MAX, |from| from.try_into().unwrap())
}

/// A named change of one recorded value. It returns `None` if the value is absent.
type Change = (&'static str, fn(&mut Value) -> Option<()>);

fn add(result: &mut Value, map: &str, entry: Value) -> Option<()> {
    let map = result.get_mut(map)?.as_object_mut()?;
    map.insert("nobody".to_owned(), entry);
    Some(())
}

/// The fields that stay comparable after the decisions have diverged.
const FIGURES: [&str; 4] = ["score", "usage", "avg", "std"];

/// A number that is off by more than the tolerance, also if it was zero.
fn off(number: &Value) -> Option<Value> {
    Some((number.as_f64()? * (1.0 + 2e-9) + 1e-300).into())
}

const CHANGES: [Change; 15] = [
    ("unload", |result| add(result, "unload", json!(["u0"]))),
    ("placement", |result| add(result, "placement", json!("b0"))),
    ("hits_high", |result| add(result, "hits_high", json!(1))),
    ("hits_low", |result| add(result, "hits_low", json!(1))),
    ("score", |result| add(result, "scores", json!(1.0))),
    ("score", |result| {
        let scores = result.get_mut("scores")?.as_object_mut()?;
        let score = scores.values_mut().next_back()?;
        *score = off(score)?;
        Some(())
    }),
    ("usage", |result| add(result, "usage", json!(1.0))),
    ("usage", |result| {
        let usage = result.get_mut("usage")?.as_object_mut()?;
        let usage = usage.values_mut().next_back()?;
        *usage = off(usage)?;
        Some(())
    }),
    ("decisions", |result| {
        let decisions = result.get_mut("decisions")?.as_array_mut()?;
        decisions.push(json!(["b0", "u0", "b1", "Unknown"]));
        Some(())
    }),
    ("reason", |result| {
        result.get("decisions")?;
        result["reason"] = "Unknown".into();
        Some(())
    }),
    ("hit_count", |result| {
        let count = result.get_mut("hit_count")?;
        *count = (count.as_u64()? + 1).into();
        Some(())
    }),
    ("avg", |result| {
        let average = result.get_mut("avg")?;
        *average = off(average)?;
        Some(())
    }),
    ("std", |result| {
        let deviation = result.get_mut("std")?;
        *deviation = off(deviation)?;
        Some(())
    }),
    ("best", |result| {
        let best = result.get_mut("best")?.as_array_mut()?;
        best.push("nobody".into());
        Some(())
    }),
    ("goes to", |result| {
        let words = ["pick", "random", "sticky_or_random"];
        words.iter().find_map(|word| result.get(word))?;
        *result = json!({"pick": "nobody"});
        Some(())
    }),
];

#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn comparison_detects_each_changed_value() {
    let mut found = BTreeSet::new();
    for file in FILES {
        for scenario in scenarios(&sample(), file) {
            let diverges = from(&scenario, "order_dependent_from");
            for round in 0..scenario["rounds"].as_array().unwrap().len() {
                // Later rounds do not affect the outcome of this one.
                let mut scenario = scenario.clone();
                for list in ["rounds", "expected"] {
                    scenario[list].as_array_mut().unwrap().truncate(round + 1);
                }
                let before = judge(&scenario);
                let recorded = scenario["expected"][round].clone();
                for (what, change) in CHANGES {
                    scenario["expected"][round] = recorded.clone();
                    if change(&mut scenario["expected"][round]).is_none() {
                        continue;
                    }
                    let after = judge(&scenario);
                    let context = format!("{}, round {round}, {what}", scenario["name"]);
                    if round < diverges || FIGURES.contains(&what) {
                        assert_eq!(after.different, 1, "{context}");
                        let difference = after.differences.concat();
                        assert!(difference.contains(what), "{context}: {difference}");
                        found.insert(what);
                    } else if round > diverges {
                        assert_eq!(after, before, "{context}");
                    } else {
                        // The recorded decision is among the alternatives once more.
                        assert_eq!(after.different, 0, "{context}");
                    }
                }
            }
        }
    }
    let all: BTreeSet<_> = CHANGES.iter().map(|(what, _)| *what).collect();
    assert_eq!(found, all);
}

#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn list_order_is_compared_unless_flagged() {
    let mut counted = 0;
    let mut open = 0;
    for scenario in scenarios(&sample(), FILES[0]) {
        let before = judge(&scenario);
        let diverges = from(&scenario, "order_dependent_from");
        let any_order = from(&scenario, "list_order_dependent_from");
        for round in 0..scenario["rounds"].as_array().unwrap().len() {
            let mut changed = scenario.clone();
            let unload = changed["expected"][round]["unload"].as_object_mut();
            let mut lists = unload.unwrap().values_mut().filter_map(Value::as_array_mut);
            let Some(list) = lists.find(|list| list.len() > 1) else {
                continue;
            };
            list.reverse();
            let after = judge(&changed);
            let context = format!("{}, round {round}", scenario["name"]);
            if round < diverges && round < any_order {
                assert_eq!(after.different, 1, "{context}");
                counted += 1;
            } else {
                let exact_to_alternative = before.exact - after.exact;
                assert!(exact_to_alternative <= 1, "{context}");
                assert_eq!(after.different, 0, "{context}");
                open += 1;
            }
        }
    }
    assert!(counted > 0 && open > 0);
}

#[test]
fn unlisted_decision_passes_only_if_alternatives_are_incomplete() {
    let scenario = scenarios(&sample(), FILES[0]).into_iter().find(|line| {
        let listed = line.get("alternatives").and_then(Value::as_array);
        listed.is_some_and(|listed| listed.len() == 2)
    });
    let mut scenario = scenario.unwrap();
    let round = from(&scenario, "order_dependent_from");
    let nothing_of_ours = json!({"unload": {"nobody": ["u0"]}});
    scenario["alternatives"] = json!([nothing_of_ours, nothing_of_ours]);
    scenario["expected"][round]["unload"] = nothing_of_ours["unload"].clone();
    let different = judge(&scenario);
    assert_eq!(different.different, 1, "{different}");
    scenario["alternatives_seen"] = 17.into();
    let unknown = judge(&scenario);
    assert_eq!(unknown.different, 0, "{unknown}");
    assert_eq!(unknown.not_comparable, different.not_comparable + 1);
}

/// Three placement requests. The last repeats the first bundle and expects the choice of `earlier`.
fn asked_again(earlier: usize) -> Value {
    json!({
        "name": "asked again",
        "config": {"loadBalancerAvgShedderLowThreshold": 15},
        "rounds": [
            {"select": "u0", "candidates": ["a"]},
            {"select": "u1", "candidates": ["b"]},
            {"select": "u0", "candidates": ["b", "a"]},
        ],
        "expected": [{"random": true}, {"random": true}, {"sticky_or_random": earlier}],
    })
}

#[test]
fn sticky_placement_must_repeat_the_earlier_choice() {
    assert_eq!(judge(&asked_again(0)).exact, 3);
    let other = judge(&asked_again(1));
    assert_eq!(other.different, 1);
    assert_eq!(
        other.differences,
        ["asked again, round 2: u0 goes to a, recorded StickyOrRandom(1)"]
    );
}

#[test]
fn round_replaces_brokers_and_patches_bundles() {
    let mut cluster = Cluster::default();
    let mut show = |round: Value| {
        cluster.show(RoundInput::deserialize(round).unwrap());
        let brokers = cluster.brokers.iter();
        let owned: Vec<_> = brokers
            .map(|(name, broker)| format!("{name} {:?}", broker.bundles))
            .collect();
        let known: Vec<_> = cluster.bundles.keys().cloned().collect();
        (
            owned.join(", "),
            known.join(", "),
            cluster.recent.join(", "),
        )
    };
    let text = |owned: &str, known: &str, recent: &str| {
        (owned.to_owned(), known.to_owned(), recent.to_owned())
    };
    let rates = [1, 2, 3, 4];
    let first = json!({
        "brokers": {"a": {"bundles": ["x", "y"]}, "b": {"bundles": []}},
        "bundles": {"x": rates, "y": rates},
        "recent": ["x"],
    });
    let both = r#"a Some(["x", "y"]), b Some([])"#;
    assert_eq!(show(first), text(both, "x, y", "x"));
    let gone = json!({"brokers": {"a": {}, "b": {}}, "bundles": {"x": null}});
    assert_eq!(show(gone), text(both, "y", ""));
    let alone = json!({"brokers": {"b": {"bundles": ["y"]}}});
    assert_eq!(show(alone), text(r#"b Some(["y"])"#, "y", ""));
    let back = json!({"brokers": {"a": {}, "b": {}}});
    assert_eq!(show(back), text(r#"a None, b Some(["y"])"#, "y", ""));
}

#[test]
fn flagged_list_must_still_be_descending() {
    let mut cluster = Cluster::default();
    let rates = [
        ("big", [2.0, 2.0, 1.0, 0.0]),
        ("small", [1.0, 2.0, 0.5, 0.5]),
        ("tiny", [1.0, 1.0, 0.0, 5.0]),
    ];
    let rates = rates.map(|(name, rates)| (name.to_owned(), rates));
    cluster.bundles.extend(rates);
    let is_descending = |names: [&str; 3]| cluster.is_descending(&names.map(str::to_owned));
    assert!(is_descending(["big", "small", "tiny"]), "by messages");
    assert!(is_descending(["tiny", "big", "small"]), "by bytes");
    assert!(
        is_descending(["tiny", "small", "big"]),
        "two that tie by bytes"
    );
    assert!(!is_descending(["small", "big", "tiny"]));
}

/// The standard output, standard error and exit status of the command.
fn run(arguments: &[&Path]) -> (String, String, u8) {
    let mut out = Vec::new();
    let mut errors = Vec::new();
    let arguments = arguments.iter().map(OsString::from);
    let status = vectors::command::run(arguments, &mut out, &mut errors).unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (text(out), text(errors), status)
}

#[test]
fn command_ends_each_file_with_its_counts() {
    let (out, errors, status) = run(&[]);
    assert_eq!((errors.as_str(), status), ("", 0));
    // The two files about ownership are covered by `super::rules`.
    let counts = out.lines().filter(|line| line.contains(": exact "));
    assert_eq!(counts.count(), FILES.len() + 2);
    let named: BTreeSet<_> = out
        .lines()
        .filter(|line| !line.contains(": exact "))
        .collect();
    let reasons = ["alternative", "not comparable"];
    let is_reason = |line: &&str| reasons.iter().any(|what| line.starts_with(what));
    assert!(named.iter().all(is_reason), "{named:?}");

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("changed");
    let mut scenario = scenarios(&sample(), FILES[1]).remove(0);
    let rounds = scenario["rounds"].as_array().unwrap().len();
    scenario["expected"][1] = json!({"pick": "nobody"});
    fs::write(&file, scenario.to_string()).unwrap();
    let (out, errors, status) = run(&[&file]);
    assert_eq!((errors.as_str(), status), ("", 1));
    let last = format!(
        "{}: exact {}, alternative 0, not comparable 0, different 1",
        file.display(),
        rounds - 1
    );
    assert_eq!(out.lines().last(), Some(last.as_str()));
    assert!(out.starts_with("different: avg-select-000, round 1: u6 goes to b"));
}

/// The content of a file determines its kind, not the name. Each round is counted once, and each
/// inexact round has a reason.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn files_are_recognised_by_content_and_every_round_is_counted() {
    let directory = tempfile::tempdir().unwrap();
    let unknown = directory.path().join("decisions");
    for file in vectors::known_files(&sample()).unwrap() {
        fs::copy(&file, &unknown).unwrap();
        let summary = vectors::judge_file(&unknown).unwrap();
        assert_eq!(summary, vectors::judge_file(&file).unwrap(), "{file:?}");
        let reasons: usize = summary.reasons.values().sum();
        let inexact = summary.alternative + summary.not_comparable;
        assert_eq!(reasons, inexact, "{file:?}");
        assert_eq!(summary.differences.len(), summary.different);
        if file.file_stem().is_some_and(|stem| stem == "state_matrix") {
            continue;
        }
        let lines = fs::read_to_string(&file).unwrap();
        let rounds = lines.lines().map(|line| {
            let line: Value = serde_json::from_str(line).unwrap();
            line.get("rounds")
                .map_or(1, |rounds| rounds.as_array().unwrap().len())
        });
        let counted = summary.exact + inexact + summary.different;
        assert_eq!(counted, rounds.sum::<usize>(), "{file:?}");
    }
}

#[test]
fn invalid_file_is_an_error_of_one_line() {
    let directory = tempfile::tempdir().unwrap();
    let unknown = "no scenarios of a known form (avg_shedder, placement_avg_select, ";
    let cases = [
        ("other.jsonl", "", "holds no scenario"),
        ("other.jsonl", "no JSON", unknown),
        (
            "other.jsonl",
            r#"{"name": "x", "config": {}, "rounds": [], "expected": []}"#,
            unknown,
        ),
        (
            "avg_shedder.jsonl",
            "\n{\n",
            "line 2: EOF while parsing an object",
        ),
        (
            "avg_shedder.jsonl",
            r#"{"name": "x", "config": {}, "rounds": [{}], "expected": []}"#,
            "line 1: 1 rounds, 0 decisions",
        ),
        (
            "avg_shedder.jsonl",
            r#"{"name": "x", "config": {}, "rounds": [{}], "expected": [{}]}"#,
            "line 1: round 0: missing field `brokers`",
        ),
    ];
    for (name, text, said) in cases {
        let file = directory.path().join(name);
        fs::write(&file, text).unwrap();
        let (out, errors, status) = run(&[&file]);
        assert_eq!((out.as_str(), status), ("", 2), "{text}");
        assert!(errors.contains(said), "{text}: {errors}");
        assert_eq!(errors.lines().count(), 1, "{errors}");
    }
    for argument in ["--fast", "missing.jsonl"] {
        let (out, errors, status) = run(&[Path::new(argument)]);
        assert_eq!((out.as_str(), status), ("", 2));
        assert!(errors.contains(argument), "{errors}");
        assert_eq!(errors.lines().count(), 1, "{errors}");
    }
}
