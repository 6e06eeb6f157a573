//! Goal: a broker smooths its load and reports its busiest bundles like the brokers of Apache
//! Pulsar. Method: known numbers for one report, and random bundles compared with a full sort.

use crate::support::load;
use crate::support::load::{broker, bundle, bundle_load};
use crate::support::random_load::{below, for_each_seed};
use deedbook::planner::{
    Allowed, BrokerLoad, BundleLoad, Constraints, Mode, Resource, Smoother, SmootherConfig,
    StopReason, Strategy, Traffic, Weights,
};

/// A report of 1, 2, 3 and 4 percent, with a heap of four times its limit, and the same weight for
/// all resources.
fn reported(weight: f64) -> (SmootherConfig, BrokerLoad) {
    let config = SmootherConfig {
        history_ratio: 0.75,
        weights: Weights {
            cpu: weight,
            direct_memory: weight,
            bandwidth_in: weight,
            bandwidth_out: weight,
        },
        ..SmootherConfig::default()
    };
    let percent = |percent| Some(Resource::new(percent, 100.0));
    let load = BrokerLoad {
        cpu: percent(1.0),
        memory: percent(400.0),
        direct_memory: percent(2.0),
        bandwidth_in: percent(3.0),
        bandwidth_out: percent(4.0),
        traffic: Traffic {
            message_rate_in: 3.0,
            message_rate_out: 4.0,
            throughput_in: 1.0,
            throughput_out: 2.0,
        },
        ..BrokerLoad::default()
    };
    (config, load)
}

fn near(a: f64, b: f64) -> bool {
    (a - b).abs() < 1e-6
}

#[test]
fn smoothing_starts_from_the_first_load() {
    let (config, mut load) = reported(0.5);
    let none = Constraints::default();
    let mut smoother = Smoother::new(config).unwrap();
    let first = smoother.smooth(&load, &none);
    assert!(near(first.throughput, 3.0) && near(first.usage, 0.5 * 0.04));
    // Three quarters history and one quarter current load.
    load.bandwidth_out = Some(Resource::new(8.0, 100.0));
    load.traffic.throughput_in = 9.0;
    let second = smoother.smooth(&load, &none);
    assert!(near(second.usage, 0.75 * 0.02 + 0.25 * 0.04), "{second:?}");
    assert!(near(second.throughput, 0.75 * 3.0 + 0.25 * 11.0));
}

#[test]
fn clone_keeps_the_history_and_a_new_smoother_has_none() {
    let (config, load) = reported(0.5);
    let none = Constraints::default();
    let mut smoother = Smoother::new(config).unwrap();
    smoother.smooth(&load, &none);
    let mut copy = smoother.clone();
    let idle = BrokerLoad::default();
    assert_eq!(copy.smooth(&idle, &none), smoother.smooth(&idle, &none));
    let mut fresh = Smoother::new(config).unwrap();
    assert!(near(fresh.smooth(&idle, &none).usage, 0.0));
    assert_eq!(Smoother::new(config), Smoother::new(config));
}

/// Four resources count; the heap does not.
#[test]
fn heap_memory_is_never_the_fullest_resource() {
    let (config, load) = reported(1.0);
    let smoothed = Smoother::new(config)
        .unwrap()
        .smooth(&load, &Constraints::default());
    assert!(near(smoothed.usage, 0.04));
}

/// Returns the namespaces of the reported bundles. Each of `rates` is a namespace with one bundle
/// and its messages per second.
fn reported_of(rates: &[(&str, f64)], constraints: &Constraints) -> Vec<String> {
    let mut load = BrokerLoad::default();
    for (namespace, rate) in rates {
        let bundle = format!("{namespace}/0x00000000_0x0fffffff")
            .parse()
            .unwrap();
        let traffic = load::messages(*rate);
        load.bundles.insert(bundle, bundle_load(traffic));
    }
    let config = SmootherConfig {
        top_bundles_max: 3,
        ..SmootherConfig::default()
    };
    let smoothed = Smoother::new(config).unwrap().smooth(&load, constraints);
    let top = smoothed.top_bundles.unwrap().into_iter();
    top.map(|bundle| bundle.namespace().to_string()).collect()
}

#[test]
fn top_bundles_are_reported_in_ascending_order() {
    let rates = [("t/a", 1e5), ("t/b", 500.0), ("t/c", 1e4), ("t/d", 0.0)];
    let top = reported_of(&rates, &Constraints::default());
    assert_eq!(top, ["t/b", "t/c", "t/a"]);
}

#[test]
fn bundles_of_restricted_or_grouped_namespaces_are_left_out() {
    let rates = [("t/bound", 1e4), ("t/free", 500.0)];
    let bound = || "t/bound".parse().unwrap();
    let allowed = Constraints {
        allowed: [(bound(), Allowed::default())].into(),
        ..Constraints::default()
    };
    let avoiding = Constraints {
        anti_affinity: [("group".into(), [bound()].into())].into(),
        ..Constraints::default()
    };
    for constraints in [allowed, avoiding] {
        assert_eq!(reported_of(&rates, &constraints), ["t/free"]);
    }
}

/// Bundles that no plan may move are left out, too.
#[test]
fn immovable_bundles_are_omitted() {
    let mut load = BrokerLoad::default();
    for (index, namespace) in (0..).zip(["t/n", "t/out", "pulsar/system", "pulsar/a:1"]) {
        let name = format!("{namespace}/{index:#010x}_{:#010x}", index + 1);
        let busy = bundle_load(load::messages(1e6));
        load.bundles.insert(name.parse().unwrap(), busy);
    }
    let mut constraints = Constraints::default();
    let excluded = &mut constraints.excluded_namespaces;
    excluded.insert("t/out".parse().unwrap());
    let smoothed = Smoother::default().smooth(&load, &constraints);
    let top = smoothed.top_bundles.unwrap();
    let names: Vec<_> = top.iter().map(|id| id.namespace().as_str()).collect();
    assert_eq!(names, ["t/n"]);
}

/// Any number of bundles whose loads are a few steps apart, and any number of them to report: the
/// result is that of sorting them all. Names decide between equal steps.
#[test]
fn top_bundles_match_a_full_sort() {
    for_each_seed("top_bundles_match_a_full_sort", |rng| {
        let mut broker = BrokerLoad::default();
        for index in 0..1 + below(rng, 1000) {
            let mut some = |step: usize, steps: usize| below(rng, step * steps) as f64;
            let short_term = Traffic {
                throughput_in: some(100_000, 3),
                throughput_out: 75e6 - some(100_000, 3),
                message_rate_in: some(100, 3),
                message_rate_out: 75_000.0 - some(100, 3),
            };
            let load = BundleLoad {
                short_term,
                topics: index as u64,
                consumers: index as u64,
                ..BundleLoad::default()
            };
            let bundle = bundle(u32::try_from(index).unwrap());
            broker.bundles.insert(bundle, Some(load));
        }
        let config = SmootherConfig {
            top_bundles_max: below(rng, 120),
            ..SmootherConfig::default()
        };
        let smoothed = Smoother::new(config)
            .unwrap()
            .smooth(&broker, &Constraints::default());
        let step = |amount: f64, step: f64| (amount / step).round() as u64;
        let mut all: Vec<_> = broker.bundles.iter().collect();
        all.sort_by_key(|(_, load)| {
            let load = load.unwrap();
            let traffic = load.short_term;
            let sessions = (load.topics + load.consumers) as f64;
            std::cmp::Reverse((
                step(traffic.throughput_in, 1e5),
                step(traffic.throughput_out, 1e5),
                step(traffic.messages(), 100.0),
                step(sessions, 500.0),
            ))
        });
        all.truncate(config.top_bundles_max);
        let expected: Vec<_> = all.into_iter().rev().map(|(id, _)| id.clone()).collect();
        assert_eq!(smoothed.top_bundles, Some(expected));
    });
}

/// The broker reports although the load of no bundle is known, and the plan says so.
#[test]
fn broker_without_bundle_loads_still_reports() {
    let mut cluster = load::cluster(&[("a", 90.0), ("b", 5.0)]);
    for broker_load in cluster.brokers.values_mut() {
        broker_load.bundles.insert(bundle(0), None);
        let smoothed = Smoother::default().smooth(broker_load, &Constraints::default());
        assert_eq!(smoothed.top_bundles, Some(Vec::new()));
        broker_load.smoothed = Some(smoothed);
    }
    let mut shedder = Strategy::Transfer
        .settings(Mode::Reference)
        .build()
        .unwrap();
    let mut plan = || shedder.plan(&cluster, &Constraints::default());
    let plan = (0..4).map(|_| plan()).last().unwrap();
    let stopped = &plan.brokers[&broker("a")].stopped;
    assert_eq!(*stopped, Some(StopReason::BundlesUnknown));
}
