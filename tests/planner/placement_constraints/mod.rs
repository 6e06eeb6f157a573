//! Goal: no placement breaks a constraint, and each one names the constraint that excluded a
//! broker. Method: each kind in each mode under one constraint after the other; and random clusters
//! compared with a second implementation of the rules.

mod random;

use crate::support::load::broker;
use deedbook::ids::{BrokerId, BundleId, Namespace};
use deedbook::planner::{
    Allowed, BrokerLoad, BundleLoad, ClusterLoad, Constrained, Constraints, DenyReason, Mode, Move,
    Placement, PlacementKind, Plan, Resource, Traffic,
};
use std::collections::BTreeMap;

fn bundle(namespace: &str, index: u32) -> BundleId {
    let name = format!("{namespace}/{index:#010x}_{:#010x}", index + 1);
    name.parse().unwrap()
}

fn namespace(name: &str) -> Namespace {
    name.parse().unwrap()
}

fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<BrokerId> {
    names.into_iter().map(broker).collect()
}

/// Brokers in the order of their loads, each with its bundles of one topic.
fn cluster(owned: &[(&str, &[BundleId])]) -> ClusterLoad {
    let mut load = ClusterLoad::default();
    for (index, (name, bundles)) in owned.iter().enumerate() {
        let rate = f64::from(u32::try_from(index).unwrap()) * 1000.0;
        let known = BundleLoad {
            topics: 1,
            ..BundleLoad::default()
        };
        let broker_load = BrokerLoad {
            cpu: Some(Resource::new(rate / 100.0, 100.0)),
            traffic: Traffic {
                message_rate_in: rate,
                ..Traffic::default()
            },
            bundles: bundles.iter().map(|id| (id.clone(), Some(known))).collect(),
            ..BrokerLoad::default()
        };
        load.brokers.insert(broker(name), broker_load);
    }
    load
}

/// Returns a placement of each kind in each mode that has seen the load.
fn all_kinds(constraints: &Constraints, load: &ClusterLoad) -> Vec<(String, Constrained)> {
    let kinds = PlacementKind::ALL.into_iter();
    let kinds = kinds.flat_map(|kind| [Mode::Safe, Mode::Reference].map(|mode| (kind, mode)));
    kinds
        .map(|(kind, mode)| {
            let inner = kind.build(mode, 7).unwrap();
            let mut placement = Constrained::new(inner, constraints.clone());
            placement.observe(load);
            (format!("{kind} {mode:?}"), placement)
        })
        .collect()
}

/// Checks that each kind places only on `legal`, with the given reason for each other broker.
fn only_on(
    constraints: &Constraints,
    load: &ClusterLoad,
    bundle: &BundleId,
    legal: &[&str],
    barred: &[(&str, DenyReason)],
) {
    let candidates: Vec<_> = load.brokers.keys().cloned().collect();
    let expected: BTreeMap<_, _> = barred
        .iter()
        .map(|(name, rule)| (broker(name), *rule))
        .collect();
    for (kind, mut placement) in all_kinds(constraints, load) {
        assert_eq!(placement.barred(bundle, &candidates), expected, "{kind}");
        for _ in 0..5 {
            let placed = placement.place(bundle, &candidates);
            match placed {
                Some(placed) => assert!(legal.contains(&placed.as_str()), "{kind}: {placed}"),
                None => assert!(legal.is_empty(), "{kind}"),
            }
        }
    }
}

#[test]
fn drained_broker_gets_nothing() {
    let load = cluster(&[("a", &[]), ("b", &[])]);
    let mut constraints = Constraints::default();
    constraints.drained.insert(broker("a"));
    let one = bundle("t/n", 1);
    only_on(
        &constraints,
        &load,
        &one,
        &["b"],
        &[("a", DenyReason::Drained)],
    );
    constraints.drained.insert(broker("b"));
    let both = [("a", DenyReason::Drained), ("b", DenyReason::Drained)];
    only_on(&constraints, &load, &one, &[], &both);
}

/// A pinned or excluded bundle stays on its broker, but without an owner it must be placed. The
/// heartbeat namespace of a broker goes only to that broker.
#[test]
fn pinned_and_excluded_bundles_are_placed_and_heartbeats_go_to_their_broker() {
    let load = cluster(&[("a:1", &[]), ("b:1", &[])]);
    let constraints = Constraints {
        pinned: [bundle("t/n", 1)].into(),
        excluded_namespaces: [namespace("t/out")].into(),
        ..Constraints::default()
    };
    for one in [bundle("t/n", 1), bundle("t/out", 1)] {
        only_on(&constraints, &load, &one, &["a:1", "b:1"], &[]);
    }
    let home = [("a:1", DenyReason::NotAllowed)];
    only_on(
        &constraints,
        &load,
        &bundle("pulsar/b:1", 1),
        &["b:1"],
        &home,
    );
}

/// The secondary broker is used only while there are too few primaries, and no other broker ever; a
/// primary of one namespace takes no bundles of others.
#[test]
fn isolation_restricts_placement() {
    let load = cluster(&[("a", &[]), ("b", &[]), ("c", &[])]);
    let allow = |primaries_min| {
        let allowed = Allowed {
            primary: [broker("b")].into(),
            secondary: [broker("c")].into(),
            primaries_min,
        };
        Constraints {
            allowed: [(namespace("t/x"), allowed)].into(),
            ..Constraints::default()
        }
    };
    let no = |name| (name, DenyReason::NotAllowed);
    let x = bundle("t/x", 1);
    let other = bundle("t/n", 1);
    only_on(&allow(1), &load, &x, &["b"], &[no("a"), no("c")]);
    only_on(&allow(2), &load, &x, &["b", "c"], &[no("a")]);
    only_on(&allow(1), &load, &other, &["a", "c"], &[no("b")]);
    let mut draining = allow(1);
    draining.drained.insert(broker("b"));
    let expected = [no("a"), ("b", DenyReason::Drained)];
    only_on(&draining, &load, &x, &["c"], &expected);
}

/// Namespace ns-0 is on b0, ns-1 on b1, ns-2 on b2, all of one group: a second bundle of ns-2
/// belongs on b2, since its own namespace does not count. Bundles placed since the report count.
#[test]
fn anti_affinity_ignores_the_own_namespace() {
    let only = |name: &str| [bundle(name, 0)];
    let load = cluster(&[
        ("b0", &only("t/ns-0")),
        ("b1", &only("t/ns-1")),
        ("b2", &only("t/ns-2")),
    ]);
    let group = ["t/ns-0", "t/ns-1", "t/ns-2", "t/ns-3"].map(namespace);
    let constraints = Constraints {
        anti_affinity: [("group".to_owned(), group.into())].into(),
        ..Constraints::default()
    };
    let met = |name| (name, DenyReason::AntiAffinity);
    only_on(
        &constraints,
        &load,
        &bundle("t/ns-2", 1),
        &["b2"],
        &[met("b0"), met("b1")],
    );
    only_on(
        &constraints,
        &load,
        &bundle("t/n", 1),
        &["b0", "b1", "b2"],
        &[],
    );

    let all = named(["b0", "b1", "b2", "b3", "b4"]);
    for (kind, mut placement) in all_kinds(&constraints, &load) {
        let first = placement.place(&bundle("t/ns-3", 0), &all).unwrap();
        assert!(["b3", "b4"].contains(&first.as_str()), "{kind}: {first}");
        // Placed but not reported yet, and it counts: for a bundle of ns-0 only one broker is left
        // without the group.
        let barred = placement.barred(&bundle("t/ns-0", 1), &all);
        assert_eq!(
            barred.get(&first),
            Some(&DenyReason::AntiAffinity),
            "{kind}"
        );
        // Placed again, it may stay where it is; after two reports without it, it is forgotten.
        assert!(
            !placement
                .barred(&bundle("t/ns-3", 0), &all)
                .contains_key(&first),
            "{kind}"
        );
        let mut later = load.clone();
        later
            .brokers
            .extend(["b3", "b4"].map(|name| (broker(name), BrokerLoad::default())));
        placement.observe(&later);
        assert!(
            placement
                .barred(&bundle("t/ns-0", 1), &all)
                .contains_key(&first),
            "{kind}"
        );
        placement.observe(&later);
        assert!(
            !placement
                .barred(&bundle("t/ns-0", 1), &all)
                .contains_key(&first),
            "{kind}"
        );
    }
}

/// A broker reaches the most topics allowed, and no more; bundles placed since the report count.
#[test]
fn full_broker_gets_no_more_topics() {
    let only = |index| [bundle("t/n", index)];
    let load = cluster(&[("a", &only(0)), ("b", &[])]);
    let constraints = |topics_max| Constraints {
        topics_max: Some(topics_max),
        ..Constraints::default()
    };
    let full = |name, max| (name, DenyReason::TooManyTopics { max });
    // After it is placed on `b`, it has moved: both brokers have room for it.
    only_on(
        &constraints(1),
        &load,
        &bundle("t/n", 9),
        &["b"],
        &[full("a", 1)],
    );
    let all = named(["a", "b"]);
    for (kind, mut placement) in all_kinds(&constraints(2), &load) {
        let mut placed = |index| placement.place(&bundle("t/n", index), &all);
        assert!(
            [placed(1), placed(2), placed(3)]
                .iter()
                .all(Option::is_some),
            "{kind}"
        );
        assert_eq!(placed(4), None, "{kind}");
        let barred = placement.barred(&bundle("t/n", 4), &all);
        let rules: Vec<_> = barred.values().map(|rule| rule.rule()).collect();
        assert_eq!(rules, ["too_many_topics"; 2], "{kind}");
        // A bundle may stay on its broker; a bundle reported with ten topics needs room for ten.
        assert!(placement.place(&bundle("t/n", 3), &all).is_some(), "{kind}");
        let mut big = cluster(&[("a", &[]), ("c", &only(5))]);
        let known = big
            .brokers
            .get_mut(&broker("c"))
            .unwrap()
            .bundles
            .values_mut();
        known
            .flatten()
            .for_each(|bundle_load| bundle_load.topics = 10);
        placement.observe(&big);
        assert_eq!(placement.place(&bundle("t/n", 5), &all), None, "{kind}");
    }
}

/// A bundle takes its topics along: it leaves room on its old broker, and counts once on the new
/// one after that one has reported it.
#[test]
fn moved_bundle_frees_topic_capacity() {
    let load = cluster(&[("a", &[]), ("b", &[])]);
    let constraints = Constraints {
        topics_max: Some(1),
        ..Constraints::default()
    };
    let only_a = named(["a"]);
    let only_b = named(["b"]);
    for (kind, mut placement) in all_kinds(&constraints, &load) {
        let mut place = |index, on: &[BrokerId]| placement.place(&bundle("t/n", index), on);
        assert_eq!(place(1, &only_a), Some(broker("a")), "{kind}");
        assert_eq!(place(2, &only_a), None, "{kind}");
        assert_eq!(place(1, &only_b), Some(broker("b")), "{kind}");
        assert_eq!(place(2, &only_a), Some(broker("a")), "{kind}");
        // At most two topics are allowed now, and each of both brokers reports one.
        let roomy = Constraints {
            topics_max: Some(2),
            ..Constraints::default()
        };
        for (kind, mut placement) in all_kinds(&roomy, &load) {
            placement.place(&bundle("t/n", 1), &only_a);
            placement.observe(&cluster(&[("a", &[bundle("t/n", 1)]), ("b", &[])]));
            let second = placement.place(&bundle("t/n", 2), &only_a);
            assert_eq!(second, Some(broker("a")), "{kind}");
        }
    }
}

/// A planned destination also holds under constraints.
#[test]
fn plan_reaches_the_inner_placement() {
    let load = cluster(&[("a", &[bundle("t/n", 1)]), ("b", &[]), ("c", &[])]);
    for mode in [Mode::Safe, Mode::Reference] {
        for to in ["b", "c"] {
            let inner = PlacementKind::Avg.build(mode, 1).unwrap();
            let mut placement = Constrained::new(inner, Constraints::default());
            let mut plan = Plan::default();
            for name in ["a", "b", "c"] {
                plan.brokers.entry(broker(name)).or_default();
            }
            plan.moves.push(Move {
                bundle: bundle("t/n", 1),
                from: broker("a"),
                to: broker(to),
                load: Traffic::default(),
                from_score_after: 0.0,
                to_score_after: 0.0,
            });
            placement.observe(&load);
            placement.adopt(&plan);
            let placed = placement.place(&bundle("t/n", 1), &named(["a", "b", "c"]));
            assert_eq!(placed, Some(broker(to)), "{mode}");
        }
    }
}

/// The newest version gets the bundle; a broker of unknown version comes last.
#[test]
fn newest_version_gets_the_bundle() {
    let load = cluster(&[("a", &[]), ("b", &[]), ("c", &[])]);
    let mut constraints = Constraints::default();
    for (name, version) in [("a", "3.0.1"), ("b", "3.0.2-rc.1")] {
        constraints
            .versions
            .insert(broker(name), version.parse().unwrap());
    }
    let old = |name| (name, DenyReason::OlderVersion);
    let one = bundle("t/n", 1);
    only_on(&constraints, &load, &one, &["b"], &[old("a"), old("c")]);
    // A broker that may not have the bundle does not count: with `b` drained, `a` has the newest
    // version.
    constraints.drained.insert(broker("b"));
    only_on(
        &constraints,
        &load,
        &one,
        &["a"],
        &[("b", DenyReason::Drained), old("c")],
    );
}
