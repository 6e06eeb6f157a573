//! The default placement spreads the idle bundles, and the strategies keep them spread.

use crate::placed_cluster::{BY_LOAD, Cluster, Shape, Source, node, placement_of};
use crate::support::cases::case_count;
use crate::support::{bundle_of, namespace};
use deedbook::internal::placement_for;
use deedbook::planner::payback::{self, PaybackPlanner, Places};
use deedbook::planner::{Allowed, Strategy};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Strategy as _;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(64)))]

    #[test]
    fn idle_bundles_stay_spread_through_a_deploy_a_scale_in_and_a_restart(
        strategy in select(Vec::from_iter(Strategy::all())),
        source in select(&[Source::TrafficAndCpu, Source::Traffic, Source::Gauge][..]),
        order in (3..7_u32).prop_flat_map(|count| Just(Vec::from_iter(0..count)).prop_shuffle()),
        namespaces in select(&[1, 7, u32::MAX][..]),
        steps_per_report in 1..4_u32,
    ) {
        for (strategy, shape) in Shape::ALL.into_iter().flat_map(|it| [(strategy, it), (Strategy::Payback, it)]) {
            let brokers = order.len() as u32;
            let mut cluster = Cluster::new(placement_of(strategy), shape, brokers, namespaces);
            cluster.source = source;
            let case = |it: &Cluster| format!("{strategy}, {shape:?}: {:?}", it.idle_counts());

            let mut moves = 0;
            for (step, old) in (0..).zip(&order) {
                cluster.capacities.insert(node(brokers + step), 1_000.0);
                if step % steps_per_report == 0 {
                    cluster.report();
                }
                moves += cluster.idle_count(&node(*old));
                cluster.remove(*old);
            }
            prop_assert!(cluster.is_spread(), "deploy, {}", case(&cluster));
            let idle: usize = cluster.idle_counts().iter().sum();
            prop_assert!(10 * moves <= 12 * idle, "{moves} moves, {}", case(&cluster));

            // `greedy` follows the rules of its original, which has no idle bundles.
            if strategy != Strategy::Greedy {
                cluster.balance_for_an_hour(strategy);
                prop_assert!(cluster.is_spread(), "an hour later, {}", case(&cluster));
            }

            cluster.report();
            cluster.remove(brokers + order[0]);
            prop_assert!(cluster.is_spread(), "scale-in, {}", case(&cluster));

            // The load store still has the reports from before the restart.
            cluster.placement = placement_of(strategy);
            for bundle in cluster.bundles.keys() {
                cluster.placement.follow(bundle, None);
            }
            cluster.report();
            for (bundle, (rate, _)) in cluster.bundles.clone() {
                cluster.place(bundle, rate);
            }
            prop_assert!(cluster.is_spread(), "restart, {}", case(&cluster));
        }
    }
}

#[test]
fn takeover_spreads_bundles_that_no_report_lists() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::at_night(strategy);
        cluster.capacities.remove(&node(3));
        cluster.report();
        cluster.remove(3);
        assert_eq!(cluster.idle_counts(), [39, 39, 40], "{strategy}");
    }
}

#[test]
fn new_tenants_of_a_mostly_idle_cluster_are_spread() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::at_night(strategy);
        cluster.report();
        for tenant in 0..42 {
            cluster.place(bundle_of(&format!("new/n{tenant}"), 0, 1), 0.0);
        }
        let counts = cluster.idle_counts();
        assert!(
            counts.iter().all(|it| it.abs_diff(40) <= 1),
            "{strategy}: {counts:?}"
        );
    }
}

/// Balancing fills a new broker with busy bundles only.
#[test]
fn broker_without_idle_bundles_does_not_get_a_whole_new_tenant() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::new(placement_of(strategy), Shape::FewActive, 2, 1);
        cluster.capacities.insert(node(2), 1_000.0);
        assert_eq!(cluster.place(bundle_of("t/busy", 0, 1), 100.0), node(2));
        cluster.report();
        for key in 0..3 {
            cluster.place(bundle_of("new/tenant", key, key + 1), 0.0);
        }
        assert_eq!(cluster.idle_counts(), [30, 30, 1], "{strategy}");
    }
}

#[test]
fn busy_bundle_goes_to_the_least_loaded_broker() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::new(placement_of(strategy), Shape::FewActive, 3, 1);
        cluster.report();
        cluster.remove(0);
        let (_, owner) = &cluster.bundles[&bundle_of("t/n0", 0, 1)];
        assert_eq!(*owner, node(2), "{strategy}");
    }
}

#[test]
fn larger_broker_gets_more_idle_bundles() {
    let cases = BY_LOAD.map(|it| [(it, Source::TrafficAndCpu), (it, Source::All)]);
    for (strategy, source) in cases.concat() {
        let mut cluster = Cluster::at_night(strategy);
        cluster.source = source;
        cluster.capacities.insert(node(0), 1_500.0);
        cluster.report();
        cluster.remove(3);
        // 118 bundles in the ratio 3 : 2 : 2.
        let mut counts = cluster.idle_counts().into_iter().zip([51, 34, 34]);
        assert!(
            counts.all(|(count, share)| count.abs_diff(share) <= 1),
            "{strategy}"
        );
    }
}

#[test]
fn broker_above_its_limit_gets_only_bundles_without_load() {
    for strategy in BY_LOAD {
        for (rate, share) in [(0.1, 29..=29), (0.0, 39..=40)] {
            let bundles = (0..120).map(|n| (if n == 0 { 1_000.0 } else { rate }, n % 4));
            let mut cluster = Cluster::with_bundles(placement_of(strategy), 4, 1, bundles);
            cluster.report();
            cluster.remove(3);
            let counts = cluster.idle_counts();
            assert!(share.contains(&counts[0]), "{strategy}: {counts:?}");
        }
    }
}

#[test]
fn new_busy_tenants_are_spread_although_one_broker_has_no_idle_bundles() {
    for strategy in BY_LOAD {
        for tenants_per_report in [1, 20] {
            let bundles = (0..68).map(|n| if n < 8 { (50.0, n % 4) } else { (0.0, n % 3) });
            let mut cluster = Cluster::with_bundles(placement_of(strategy), 4, 1, bundles);
            for tenant in 0..20 {
                if tenant % tenants_per_report == 0 {
                    cluster.report();
                }
                cluster.place(bundle_of(&format!("new/n{tenant}"), 0, 1), 50.0);
            }
            assert_eq!(cluster.busy_counts(), [7; 4], "{strategy}");
        }
    }
}

#[test]
fn takeover_gives_a_hot_broker_no_bundles_of_unknown_load() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::new(placement_of(strategy), Shape::OneGiant, 4, 1);
        cluster.capacities.remove(&node(3));
        cluster.report();
        cluster.remove(3);
        assert_eq!(cluster.idle_counts(), [29, 45, 45], "{strategy}");
    }
}

#[test]
fn deploy_spreads_a_trickle_of_more_than_a_tenth_of_the_load() {
    for strategy in BY_LOAD {
        let bundles = (0..600).map(|n| (if n < 5 { 100.0 } else { 0.1 }, n % 6));
        let mut cluster = Cluster::with_bundles(placement_of(strategy), 6, 1, bundles);
        for old in 0..6 {
            cluster.capacities.insert(node(6 + old), 1_000.0);
            cluster.report();
            cluster.remove(old);
        }
        assert!(
            cluster.is_spread(),
            "{strategy}: {:?}",
            cluster.idle_counts()
        );
    }
}

/// Two brokers have one large bundle each. The others have as much load in small bundles.
#[test]
fn deploy_adds_at_most_a_fifth_of_the_average_load_to_a_busy_broker() {
    for strategy in BY_LOAD {
        for spread in [0.0, 0.004] {
            let small = (0..300).map(|n| (4.0 + spread * (f64::from(n) - 149.5), 2 + n % 2));
            let bundles = [(650.0, 0), (650.0, 1)].into_iter().chain(small);
            let mut cluster = Cluster::with_bundles(placement_of(strategy), 4, 1, bundles);
            for old in 0..4 {
                cluster.capacities.insert(node(4 + old), 1_000.0);
                cluster.report();
                cluster.remove(old);
            }
            for broker in cluster.capacities.keys() {
                let load: f64 = cluster.owned_by(broker).iter().map(|(_, rate)| rate).sum();
                // The shares can differ by one small bundle.
                assert!(load <= 650.0 + 625.0 / 5.0 + 4.0, "{strategy}: {load}");
            }
        }
    }
}

#[test]
fn payback_spreads_idle_bundles_within_its_placement_rules() {
    for places in [
        Places::default().require("name", ["node-00", "node-01"]),
        Places::default().prefer("name", ["node-00", "node-01"]),
    ] {
        let mut config = payback::Config::default();
        config.places = [(namespace("t/n0"), places)].into();
        let placement = placement_for(&PaybackPlanner::new(config).unwrap(), None).unwrap();
        let mut cluster = Cluster::new(placement, Shape::FewActive, 4, 1);
        cluster.report();
        cluster.remove(3);
        assert_eq!(cluster.idle_counts(), [44, 44, 30]);
    }
}

/// Four brokers have 30 idle bundles each. Three of them also run an import at this rate.
fn beside_imports(strategy: Strategy, source: Source, rate: f64) -> Cluster {
    let bundles = (0..123).map(|n| (if n < 3 { rate } else { 1.0 }, n % 4));
    let mut cluster = Cluster::with_bundles(placement_of(strategy), 4, 1, bundles);
    cluster.source = source;
    cluster
}

#[test]
fn balancing_leaves_idle_bundles_beside_large_ones() {
    for strategy in BY_LOAD {
        for source in [Source::TrafficAndCpu, Source::Gauge, Source::GaugeWithLimit] {
            for rate in [500.0, 820.0] {
                let moves = beside_imports(strategy, source, rate).balance_for_an_hour(strategy);
                assert_eq!(moves, 0, "{strategy}, {source:?}, {rate}");
            }
        }
    }
}

#[test]
fn balancing_takes_idle_bundles_from_a_broker_near_its_limit() {
    for strategy in BY_LOAD {
        for source in [Source::TrafficAndCpu, Source::GaugeWithLimit] {
            let mut cluster = beside_imports(strategy, source, 500.0);
            cluster.capacities.insert(node(0), 550.0);
            cluster.capacities.insert(node(3), 550.0);
            cluster.balance_for_an_hour(strategy);
            let counts = cluster.idle_counts();
            assert!(counts[0] < 15, "{strategy}, {source:?}: {counts:?}");
        }
    }
}

/// The light bundles are idle beside the heavy ones, but are all the load of their own two brokers.
#[test]
fn balancing_evens_out_brokers_that_are_reserved_for_idle_bundles() {
    for strategy in BY_LOAD {
        let light = (0..400).map(|n| ([3.25, 0.75][n as usize % 2], n % 2));
        let mut cluster = Cluster::with_bundles(placement_of(strategy), 12, 1, light);
        for key in 0..100 {
            let heavy = bundle_of("t/heavy", key, key + 1);
            cluster.bundles.insert(heavy, (40.0, node(2 + key % 10)));
        }
        for (name, brokers) in [("t/n0", 0..2), ("t/heavy", 2..12)] {
            let allowed = Allowed {
                primary: brokers.map(node).collect(),
                ..Allowed::default()
            };
            cluster.constraints.allowed.insert(namespace(name), allowed);
        }
        cluster.source = Source::Gauge;
        cluster.balance_for_an_hour(strategy);
        let loads = cluster.loads();
        assert!(loads[0] <= 1.2 * 400.0, "{strategy}: {loads:?}");
    }
}

/// Two brokers have 90 idle bundles each, with 180 and 9 messages per second. Four have one large
/// bundle, and four have only background load, which takes as much CPU as 800 messages.
///
/// The first broker may shed idle bundles neither by count, which is equal, nor for relief: its 18
/// points are less than a quarter of its headroom of 82. But the average broker's bundles have 139
/// messages, so it may shed until it is down to half of that, which is below an even share of 94.5.
/// If background load counted, the average would be 459, and all 180 would stay.
#[test]
fn background_load_elsewhere_does_not_keep_idle_bundles_from_being_evened_out() {
    for strategy in BY_LOAD {
        let light = (0..180).map(|n| ([2.0, 0.1][n as usize % 2], n % 2));
        let bundles = light.chain((2..6).map(|owner| (300.0, owner)));
        let mut cluster = Cluster::with_bundles(placement_of(strategy), 10, 1, bundles);
        let base_load = |number| (node(number), if number < 6 { 0.0 } else { 800.0 });
        cluster.base_loads = (0..10).map(base_load).collect();
        cluster.balance_for_an_hour(strategy);
        let loads = cluster.loads();
        // The first two brokers began 17 points apart, and end within the tolerance of 5.
        let gap = (loads[0] - loads[1]).abs();
        assert!(gap <= 50.0, "{strategy}: {loads:?}");
    }
}

#[test]
fn balancing_gives_a_new_broker_about_its_share_of_idle_bundles() {
    for strategy in BY_LOAD {
        let mut cluster = beside_imports(strategy, Source::GaugeWithLimit, 500.0);
        cluster.report();
        cluster.remove(3);
        cluster.capacities.insert(node(4), 1_000.0);
        cluster.balance_for_an_hour(strategy);
        let counts = cluster.idle_counts();
        assert!(counts[3] >= 25, "{strategy}: {counts:?}");
        assert!(cluster.is_spread(), "{strategy}: {counts:?}");
    }
}
