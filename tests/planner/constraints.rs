//! Goal: no plan breaks a constraint, and each plan names the constraint that kept a bundle.
//! Method: one hot and two cold brokers, one constraint at a time, every strategy in each of its
//! modes.

use crate::support::load::*;
use deedbook::ids::{BundleId, Namespace};
use deedbook::planner::{
    Allowed, BrokerLoad, ClusterLoad, Constraints, DenyReason, KeepReason, Mode, Plan, Resource,
    Settings, Smoothed, StopReason, Strategy, Traffic,
};

/// `hot` at 90 % with nine bundles of namespace `t/hot`; `cold` and `cool` at 10 and 20 % with one
/// and two of their own. All bundles are alike and have ten topics.
fn cluster_of_three() -> ClusterLoad {
    let mut load = ClusterLoad::default();
    for (name, count) in [("hot", 9), ("cold", 1), ("cool", 2)] {
        let traffic = |bundles: u32| Traffic {
            throughput_out: f64::from(bundles) * 10e6,
            ..messages(f64::from(bundles) * 10_000.0)
        };
        let mut broker_load = BrokerLoad {
            cpu: Some(Resource::new(f64::from(count) * 10.0, 100.0)),
            traffic: traffic(count),
            ..BrokerLoad::default()
        };
        for index in 0..count {
            let bundle = format!("t/{name}/{index:#010x}_{:#010x}", index + 1);
            let mut known = bundle_load(traffic(1)).unwrap();
            known.topics = 10;
            broker_load
                .bundles
                .insert(bundle.parse().unwrap(), Some(known));
        }
        // Only the reference uses these.
        broker_load.smoothed = Some(Smoothed {
            usage: f64::from(count) / 10.0,
            throughput: broker_load.traffic.bytes(),
            top_bundles: Some(broker_load.bundles.keys().cloned().collect()),
        });
        load.brokers.insert(broker(name), broker_load);
    }
    load
}

/// Returns the plan of each strategy in each of its modes, after enough rounds of the same load.
fn plans(load: &ClusterLoad, constraints: &Constraints) -> Vec<(Settings, Plan)> {
    let mut plans = Vec::new();
    for strategy in crate::every_strategy() {
        for mode in [Mode::Safe, Mode::Reference] {
            let settings = strategy.settings(mode);
            let mut shedder = settings.clone().build().unwrap();
            let mut rounds = (0..9).map(|_| shedder.plan(load, constraints));
            let plan = rounds.find(|plan| !plan.moves.is_empty() || !plan.unloads.is_empty());
            let plan = plan.unwrap_or_else(|| shedder.plan(load, constraints));
            if settings.mode() == mode {
                plans.push((settings, plan));
            }
        }
    }
    plans
}

/// Whether a strategy gives a reason for each bundle that stays, and not only for each broker.
fn explains_bundles(settings: &Settings) -> bool {
    !matches!(settings.strategy(), Strategy::Greedy | Strategy::Count)
}

/// Whether a strategy considers a single destination: the coldest broker.
fn is_bound_to_one(settings: &Settings) -> bool {
    match settings.strategy() {
        Strategy::Avg | Strategy::Transfer => settings.mode() == Mode::Reference,
        Strategy::Greedy => true,
        _ => false,
    }
}

/// Returns the bundles that leave the hot broker, with their destinations if the plan has them.
fn given(plan: &Plan) -> Vec<(&BundleId, Option<&str>)> {
    let moves = plan
        .moves
        .iter()
        .filter(|planned| planned.from.as_str() == "hot");
    let moves = moves.map(|planned| (&planned.bundle, Some(planned.to.as_str())));
    let unloads = plan
        .unloads
        .iter()
        .filter(|planned| planned.from.as_str() == "hot");
    moves
        .chain(unloads.map(|planned| (&planned.bundle, None)))
        .collect()
}

fn namespace(name: &str) -> Namespace {
    Namespace::new(name).unwrap()
}

/// Checks that the bundles of the hot broker go only to `to`. If that is `None`, no bundle moves,
/// and the plan says why.
fn only_to(constraints: &Constraints, to: Option<&str>, barred: Option<DenyReason>) {
    for (settings, plan) in plans(&cluster_of_three(), constraints) {
        let given = given(&plan);
        assert!(
            given
                .iter()
                .all(|(_, chosen)| chosen.is_none() || *chosen == to),
            "{settings:?}: {given:?}"
        );
        let Some(to) = to else {
            assert!(given.is_empty(), "{settings:?}: {given:?}");
            let kept = &plan.brokers[&broker("hot")].kept;
            let is_expected = |rule: &KeepReason| match (rule, barred) {
                (KeepReason::NoLegalDestination { barred }, Some(expected)) => *barred == expected,
                _ => false,
            };
            assert!(
                kept.iter().any(|(_, rule)| is_expected(rule)) || !explains_bundles(&settings),
                "{settings:?}: {kept:?}"
            );
            continue;
        };
        if to == "cold" || !is_bound_to_one(&settings) {
            assert!(!given.is_empty(), "{settings:?}");
        }
    }
}

#[test]
fn every_strategy_moves_without_constraints() {
    for (settings, plan) in plans(&cluster_of_three(), &Constraints::default()) {
        assert!(!given(&plan).is_empty(), "{settings:?}");
    }
}

#[test]
fn drained_brokers_neither_shed_nor_receive() {
    let drained = |names: &[&str]| Constraints {
        drained: names.iter().map(|name| broker(name)).collect(),
        ..Constraints::default()
    };
    for (settings, plan) in plans(&cluster_of_three(), &drained(&["hot"])) {
        assert!(given(&plan).is_empty(), "{settings:?}");
        assert_eq!(
            stopped(&plan, "hot"),
            Some(StopReason::Drained),
            "{settings:?}"
        );
    }
    // Without `cold`, `cool` is the coldest.
    for (settings, plan) in plans(&cluster_of_three(), &drained(&["cold"])) {
        let given = given(&plan);
        assert!(!given.is_empty(), "{settings:?}");
        let to_cool = |to: Option<&str>| to.is_none_or(|to| to == "cool");
        assert!(given.iter().all(|(_, to)| to_cool(*to)), "{settings:?}");
    }
    for (settings, plan) in plans(&cluster_of_three(), &drained(&["cold", "cool"])) {
        assert!(given(&plan).is_empty(), "{settings:?}");
    }
}

#[test]
fn secondary_brokers_are_used_only_while_primaries_are_too_few() {
    let allow = |primary: &[&str], secondary: &[&str], primaries_min| {
        let names = |names: &[&str]| names.iter().map(|name| broker(name)).collect();
        let allowed = Allowed {
            primary: names(primary),
            secondary: names(secondary),
            primaries_min,
        };
        let allowed = [(namespace("t/hot"), allowed)].into();
        Constraints {
            allowed,
            ..Constraints::default()
        }
    };
    only_to(&allow(&["hot"], &[], 1), None, Some(DenyReason::NotAllowed));
    only_to(
        &allow(&["hot"], &["cold"], 1),
        None,
        Some(DenyReason::NotAllowed),
    );
    only_to(&allow(&["hot"], &["cold"], 2), Some("cold"), None);
    only_to(&allow(&["hot", "cool"], &["cold"], 2), Some("cool"), None);
    // A primary that is missing or being drained does not count.
    only_to(&allow(&["hot", "gone"], &["cold"], 2), Some("cold"), None);
    let mut drained = allow(&["hot", "cool"], &["cold"], 2);
    drained.drained.insert(broker("cool"));
    only_to(&drained, Some("cold"), None);
    // A primary of another namespace takes no other bundles.
    let mut owned = Constraints::default();
    for (other, primary) in [("t/x", "cold"), ("t/y", "cool")] {
        let primary = [broker(primary)].into();
        owned.allowed.insert(
            namespace(other),
            Allowed {
                primary,
                ..Allowed::default()
            },
        );
    }
    only_to(&owned, None, Some(DenyReason::NotAllowed));
    owned.allowed.remove(&namespace("t/x"));
    only_to(&owned, Some("cold"), None);
}

#[test]
fn older_versions_receive_no_bundles() {
    let versions = |versions: &[(&str, &str)]| {
        let versions = versions.iter();
        Constraints {
            versions: versions
                .map(|(b, v)| (broker(b), v.parse().unwrap()))
                .collect(),
            ..Constraints::default()
        }
    };
    let old = versions(&[("hot", "3.0.2"), ("cold", "3.0.1"), ("cool", "2.11")]);
    only_to(&old, None, Some(DenyReason::OlderVersion));
    // A broker without a version is older.
    only_to(
        &versions(&[("hot", "3.0.2")]),
        None,
        Some(DenyReason::OlderVersion),
    );
    only_to(
        &versions(&[("hot", "3.0.2"), ("cold", "3.0.10")]),
        Some("cold"),
        None,
    );
}

#[test]
fn topic_limit_is_respected() {
    let limit = |max| Constraints {
        topics_max: Some(max),
        ..Constraints::default()
    };
    // `cold` has 10 topics and `cool` has 20; each bundle has 10.
    only_to(
        &limit(19),
        None,
        Some(DenyReason::TooManyTopics { max: 19 }),
    );
    for (settings, plan) in plans(&cluster_of_three(), &limit(30)) {
        let given = given(&plan);
        assert!(!given.is_empty(), "{settings:?}");
        for (name, room) in [("cold", 2), ("cool", 1)] {
            let count = given.iter().filter(|(_, to)| *to == Some(name)).count();
            assert!(count <= room, "{settings:?}: {count} to {name}");
        }
    }
}

#[test]
fn anti_affinity_separates_namespaces_but_not_their_own_bundles() {
    let group = |names: &[&str]| Constraints {
        anti_affinity: [(
            "g".to_owned(),
            names.iter().map(|name| namespace(name)).collect(),
        )]
        .into(),
        ..Constraints::default()
    };
    only_to(
        &group(&["t/hot", "t/cold", "t/cool"]),
        None,
        Some(DenyReason::AntiAffinity),
    );
    only_to(&group(&["t/hot", "t/cool"]), Some("cold"), None);
    // The namespace's own bundles on that broker do not matter.
    let mut load = cluster_of_three();
    let cold = load.brokers.get_mut(&broker("cold")).unwrap();
    let own = "t/hot/0x00001000_0x00001001".parse().unwrap();
    cold.bundles.insert(own, bundle_load(messages(10.0)));
    for (settings, plan) in plans(&load, &group(&["t/hot", "t/other"])) {
        let to_cold = |to: Option<&str>| to.is_none_or(|to| to == "cold");
        assert!(
            given(&plan).iter().any(|(_, to)| to_cold(*to)),
            "{settings:?}"
        );
    }
}

#[test]
fn pinned_excluded_and_recently_moved_bundles_stay() {
    let load = cluster_of_three();
    let lead = load.brokers[&broker("hot")]
        .bundles
        .keys()
        .next()
        .unwrap()
        .clone();
    let pinned = Constraints {
        pinned: [lead.clone()].into(),
        ..Constraints::default()
    };
    let excluded_namespaces = [namespace("t/hot")].into();
    let excluded = Constraints {
        excluded_namespaces,
        ..Constraints::default()
    };
    let mut recent = load.clone();
    recent.recently_moved.insert(lead.clone());
    for (load, constraints, rule) in [
        (&load, &pinned, KeepReason::Pinned),
        (&load, &excluded, KeepReason::ExcludedNamespace),
        (&recent, &Constraints::default(), KeepReason::RecentlyMoved),
    ] {
        for (settings, plan) in plans(load, constraints) {
            let given = given(&plan);
            assert!(
                given.iter().all(|(bundle, _)| **bundle != lead),
                "{settings:?}"
            );
            assert!(
                plan.brokers[&broker("hot")]
                    .kept
                    .contains(&(lead.clone(), rule))
                    || !explains_bundles(&settings),
                "{settings:?}"
            );
        }
    }
}

/// Thirty brokers are colder than the hot one, and only the one in the middle may have bundles.
#[test]
fn only_allowed_destination_is_found() {
    let mut load = cluster_of_three();
    load.brokers.retain(|name, _| name.as_str() == "hot");
    for index in 0..30_u32 {
        let mut cold = BrokerLoad {
            cpu: Some(Resource::new(f64::from(index), 100.0)),
            traffic: messages(f64::from(index) * 1000.0),
            ..BrokerLoad::default()
        };
        cold.smoothed = Some(Smoothed::default());
        load.brokers.insert(broker(&format!("cold-{index}")), cold);
    }
    let allowed = Allowed {
        primary: [broker("cold-15"), broker("hot")].into(),
        ..Allowed::default()
    };
    let constraints = Constraints {
        allowed: [(namespace("t/hot"), allowed)].into(),
        ..Constraints::default()
    };
    for (settings, plan) in plans(&load, &constraints) {
        let given = given(&plan);
        if is_bound_to_one(&settings) {
            assert!(given.is_empty(), "{settings:?}");
        } else {
            let is_there = |to: Option<&str>| to.is_none_or(|to| to == "cold-15");
            assert!(!given.is_empty(), "{settings:?}");
            assert!(given.iter().all(|(_, to)| is_there(*to)), "{settings:?}");
        }
    }
}
