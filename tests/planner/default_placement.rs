//! The default placement measures brokers and bundles as the strategy beside it does.

use crate::placed_cluster::{
    BY_LOAD, Cluster, Source, node, placement_of, placement_outside_a_broker,
};
use crate::support::bundle_of;
use deedbook::internal::placement_for;
use deedbook::planner::avg::{self, AvgShedder};
use deedbook::planner::{BundleLoad, Context, LoadReport, Placement, Resource, Strategy};

/// Three brokers have 300 messages per second each, from 3, 10 and 30 bundles.
fn skewed(strategy: Strategy) -> Cluster {
    let counts = (0..).zip([3, 10, 30]);
    let bundles = counts
        .flat_map(|(owner, count)| (0..count).map(move |_| (300.0 / f64::from(count), owner)));
    Cluster::with_bundles(placement_of(strategy), 3, 1, bundles)
}

fn uniform(strategy: Strategy, rate: f64) -> Cluster {
    Cluster::with_bundles(placement_of(strategy), 3, 1, (0..90).map(|n| (rate, n % 3)))
}

#[test]
fn successors_without_a_report_get_the_load_of_their_predecessors() {
    for strategy in Strategy::all() {
        for source in [Source::Traffic, Source::Gauge] {
            let mut cluster = skewed(strategy);
            cluster.source = source;
            cluster.report();
            for old in (0..3).rev() {
                cluster.capacities.insert(node(3 + old), 1_000.0);
                cluster.remove(old);
            }
            assert_eq!(cluster.loads(), [300.0; 3], "{strategy}, {source:?}");
        }
    }
}

#[test]
fn brokers_get_load_in_proportion_to_their_limits() {
    for strategy in Strategy::all() {
        let bundles = (0..90).map(|n| (10.0, n / 40));
        let mut cluster = Cluster::with_bundles(placement_of(strategy), 3, 1, bundles);
        cluster.source = Source::GaugeWithLimit;
        cluster.capacities.insert(node(2), 250.0);
        cluster.report();
        cluster.remove(0);
        assert_eq!(cluster.loads(), [720.0, 180.0], "{strategy}");
    }
}

/// Each process uses 6 points by itself, and its bundles add 3.
#[test]
fn base_load_does_not_make_a_successor_seem_full() {
    for strategy in BY_LOAD {
        for established in [&[][..], &[node(3)]] {
            let mut cluster = uniform(strategy, 1.0);
            cluster.base_loads = (0..4).map(|number| (node(number), 60.0)).collect();
            cluster.capacities.insert(node(3), 1_000.0);
            cluster.placement.observe_established(established);
            cluster.report();
            cluster.remove(0);
            assert_eq!(cluster.loads(), [30.0; 3], "{strategy}, {established:?}");
        }
    }
}

#[test]
fn successor_that_is_busy_starting_is_filled_up_to_its_limit() {
    for strategy in BY_LOAD {
        for (usage, load) in [(600.0, 300.0), (895.0, 100.0)] {
            let mut cluster = uniform(strategy, 10.0);
            cluster.base_loads = (0..4).map(node).zip([0.0, 0.0, 0.0, usage]).collect();
            cluster.capacities.insert(node(3), 1_000.0);
            cluster.report();
            cluster.remove(0);
            assert_eq!(cluster.loads()[2], load, "{strategy}");
        }
    }
}

/// The successor has 89.5 points of background load, so the 100 messages of the first takeover fill it.
#[test]
fn limit_still_counts_the_background_load_of_a_broker_whose_bundles_have_just_arrived() {
    for strategy in BY_LOAD {
        let mut cluster = uniform(strategy, 10.0);
        cluster.base_loads = (0..4).map(node).zip([0.0, 0.0, 0.0, 895.0]).collect();
        cluster.capacities.insert(node(3), 1_000.0);
        cluster.report();
        cluster.remove(0);
        cluster.report();
        cluster.remove(1);
        assert_eq!(cluster.loads(), [800.0, 100.0], "{strategy}");
    }
}

#[test]
fn successors_in_different_phases_of_their_start_get_equal_shares() {
    let mut cluster = uniform(Strategy::Avg, 10.0);
    cluster.base_loads = (0..5).map(node).zip([0.0, 0.0, 0.0, 10.0, 300.0]).collect();
    cluster
        .capacities
        .extend([3, 4].map(|it| (node(it), 1_000.0)));
    cluster.report();
    cluster.capacities.remove(&node(1));
    cluster.remove(0);
    cluster.remove(1);
    assert_eq!(cluster.loads(), [300.0; 3]);
}

/// Two new brokers get half of the bundles of an old one each. The first then reports 150 points
/// too many, as the meter does if it extrapolates a start. Returns its load after the next handover.
fn load_after_extrapolation(mut cluster: Cluster, reports: usize) -> f64 {
    cluster.base_loads = (0..5)
        .map(node)
        .zip([0.0, 0.0, 0.0, 1_500.0, 0.0])
        .collect();
    cluster.capacities = (1..5).map(|it| (node(it), 1_000.0)).collect();
    for ((bundle, rate), new) in cluster
        .owned_by(&node(0))
        .into_iter()
        .zip([3, 4].repeat(15))
    {
        cluster.placement.follow(&bundle, Some(&node(new)));
        cluster.bundles.insert(bundle, (rate, node(new)));
    }
    (0..reports).for_each(|_| cluster.report());
    cluster.remove(1);
    cluster.loads()[1]
}

#[test]
fn usage_of_a_broker_counts_only_once_it_has_had_its_bundles_for_a_while() {
    for strategy in BY_LOAD {
        for (reports, load) in [(1, 300.0), (2, 300.0), (3, 150.0)] {
            let mut cluster = uniform(strategy, 10.0);
            cluster.report();
            assert_eq!(
                load_after_extrapolation(cluster, reports),
                load,
                "{strategy}, {reports}"
            );
        }
    }
}

/// While the log is quiet, a broker keeps the first reports that it read, which list no bundles.
#[test]
fn extrapolated_usage_is_ignored_after_a_quiet_log() {
    for strategy in BY_LOAD {
        let mut cluster = uniform(strategy, 10.0);
        let bundles = std::mem::take(&mut cluster.bundles);
        cluster.report();
        cluster.bundles = bundles;
        assert_eq!(load_after_extrapolation(cluster, 1), 300.0, "{strategy}");
    }
}

/// Returns a cluster after one broker has left, while an empty broker that is past its startup had
/// this background `usage`.
fn beside_background_load(strategy: Strategy, usage: f64) -> Cluster {
    let mut cluster = uniform(strategy, 10.0);
    cluster.base_loads = (0..4).map(node).zip([0.0, 0.0, 0.0, usage]).collect();
    cluster.capacities.insert(node(3), 1_000.0);
    cluster.placement.observe_established(&[node(3)]);
    cluster.report();
    cluster.remove(0);
    cluster
}

/// The empty broker has 60 points, of which only 10 can be a base load. The other brokers end at
/// 45.
#[test]
fn established_broker_that_has_background_load_is_avoided() {
    for strategy in BY_LOAD {
        let cluster = beside_background_load(strategy, 600.0);
        assert_eq!(cluster.loads(), [450.0, 450.0, 0.0], "{strategy}");
    }
}

/// Programs that call a placement themselves rely on these assumptions, which earlier releases made
/// for brokers of any age.
#[test]
fn without_ages_usage_is_a_startup_for_avg_and_background_load_for_payback() {
    for (strategy, load) in [(Strategy::Avg, 300.0), (Strategy::Payback, 0.0)] {
        let bundles = (0..90).map(|n| (10.0, n % 3));
        let mut cluster =
            Cluster::with_bundles(placement_outside_a_broker(strategy), 3, 1, bundles);
        cluster.base_loads = (0..4).map(node).zip([0.0, 0.0, 0.0, 600.0]).collect();
        cluster.capacities.insert(node(3), 1_000.0);
        cluster.report();
        cluster.remove(0);
        assert_eq!(cluster.loads()[2], load, "{strategy}");
    }
}

/// The empty broker gets a few bundles of the first one that leaves. With 500 messages of
/// background load, an even score leaves it 200 of the 900.
#[test]
fn background_load_still_counts_after_a_few_bundles_have_arrived() {
    for strategy in BY_LOAD {
        let mut cluster = beside_background_load(strategy, 500.0);
        assert!(cluster.loads()[2] > 0.0);
        cluster.report();
        cluster.remove(1);
        assert!(cluster.loads()[1] <= 300.0, "{:?}", cluster.loads());
    }
}

#[test]
fn background_load_counts_in_a_first_report_that_has_a_new_bundle() {
    for strategy in BY_LOAD {
        let mut cluster = uniform(strategy, 10.0);
        cluster.report();
        cluster.base_loads = (0..4).map(node).zip([0.0, 0.0, 0.0, 900.0]).collect();
        cluster.capacities.insert(node(3), 1_000.0);
        let (moved, rate) = cluster.owned_by(&node(1)).remove(0);
        cluster.placement.follow(&moved, Some(&node(3)));
        cluster.bundles.insert(moved, (rate, node(3)));
        cluster.report();
        cluster.remove(0);
        assert_eq!(cluster.loads()[2], 10.0, "{strategy}");
    }
}

/// As the emptiest broker, a successor gets any bundle that is created before its predecessor stops.
#[test]
fn first_bundle_does_not_make_a_starting_successor_seem_slow() {
    for (strategy, usage) in BY_LOAD.into_iter().zip([300.0, 100.0]) {
        let mut cluster = uniform(strategy, 10.0);
        cluster.base_loads = (0..4).map(node).zip([0.0, 0.0, 0.0, usage]).collect();
        cluster.capacities.insert(node(3), 1_000.0);
        assert_eq!(cluster.place(bundle_of("t/new", 0, 1), 10.0), node(3));
        cluster.report();
        cluster.remove(0);
        let load = cluster.loads()[2];
        assert!((280.0..=310.0).contains(&load), "{strategy}: {load}");
    }
}

#[test]
fn takeover_of_all_traffic_is_spread() {
    let bundles = (0..120).map(|n| if n < 30 { (10.0, 0) } else { (0.0, 1 + n % 3) });
    let mut cluster = Cluster::with_bundles(placement_of(Strategy::Avg), 4, 1, bundles);
    cluster.report();
    cluster.capacities.remove(&node(0));
    cluster.report();
    cluster.remove(0);
    assert_eq!(cluster.busy_counts(), [10; 3]);
}

#[test]
fn cluster_without_traffic_spreads_single_tenants_whatever_its_base_loads() {
    let mut cluster = uniform(Strategy::Avg, 0.0);
    cluster.base_loads = (0..3).map(node).zip([100.0, 300.0, 300.0]).collect();
    for tenant in 0..30 {
        cluster.report();
        cluster.place(bundle_of(&format!("new/n{tenant}"), 0, 1), 0.0);
    }
    assert_eq!(cluster.idle_counts(), [40; 3]);
}

/// The first broker is at 84.5 points, and each idle bundle adds a tenth of a point.
#[test]
fn idle_bundles_do_not_take_a_broker_above_the_limit_of_its_strategy() {
    for strategy in [Strategy::Overload, Strategy::Transfer] {
        let bundles = (0..91).map(|n| if n == 0 { (814.0, 0) } else { (1.0, n % 3) });
        let mut cluster = Cluster::with_bundles(placement_of(strategy), 3, 1, bundles);
        cluster.report();
        cluster.remove(2);
        let load = cluster.loads()[0];
        assert!(load <= 850.0, "{strategy}: {load}");
    }
}

/// All brokers are at 50 points, but the last needs twice the CPU for a message. Equal shares of
/// the 500 messages that move would take it to 100 points, and the best shares to 83.
#[test]
fn slower_machine_gets_less() {
    for strategy in BY_LOAD {
        let bundles = (0..125).map(|n| (10.0, n / 50));
        let mut cluster = Cluster::with_bundles(placement_of(strategy), 3, 1, bundles);
        cluster.base_loads.insert(node(2), 250.0);
        cluster.report();
        cluster.remove(0);
        let points = cluster.loads()[1] / 5.0;
        assert!((80.0..=90.0).contains(&points), "{strategy}: {points}");
    }
}

#[test]
fn noise_of_a_cluster_without_traffic_does_not_attract_a_whole_tenant() {
    let reports = (0..).zip([0.7, 1.0, 1.3]).map(|(number, cpu)| {
        let mut report = LoadReport::new();
        let bundles = (0..40).map(|key| bundle_of(&format!("t/n{number}"), key, key + 1));
        report.load.bundles = bundles.map(|bundle| (bundle, None)).collect();
        report.load.cpu = Some(Resource::new(cpu, 100.0));
        (node(number), report)
    });
    let mut placement = placement_of(Strategy::Avg);
    placement.observe(&Context::split(reports).0);
    let place = |key| placement.place(&bundle_of("t/new", key, key + 1), &[0, 1, 2].map(node));
    assert_eq!(
        (0..12)
            .filter_map(place)
            .filter(|it| *it == node(0))
            .count(),
        4
    );
}

#[test]
fn placement_uses_the_weights_and_metrics_of_its_strategy() {
    // The CPU, the direct memory and the connections of each broker, in percent.
    let usages = [(20.0, 90.0, 90.0), (25.0, 10.0, 90.0), (30.0, 90.0, 10.0)];
    let reports = (0..)
        .zip(usages)
        .map(|(number, (cpu, memory, connections))| {
            let bundles = (0..20).map(|key| bundle_of(&format!("t/n{number}"), key, key + 1));
            let mut report = LoadReport::new()
                .limit("connections", 100.0)
                .amounts("connections", bundles.map(|it| (it, connections / 20.0)));
            let mut each = BundleLoad::default();
            each.short_term.message_rate_in = cpu;
            report
                .load
                .bundles
                .values_mut()
                .for_each(|load| *load = Some(each));
            report.load.cpu = Some(Resource::new(cpu, 100.0));
            report.load.direct_memory = Some(Resource::new(memory, 100.0));
            (node(number), report)
        });
    let (load, context) = Context::split(reports);
    let chosen = |mut placement: Box<dyn Placement>| {
        placement.observe_profiles(&context.profiles);
        placement.observe(&load);
        placement.place(&bundle_of("t/new", 0, 1), &[0, 1, 2].map(node))
    };

    let mut config = avg::Config::default();
    config.weights.direct_memory = 1.0;
    let with_memory = placement_for(&AvgShedder::new(config).unwrap(), None).unwrap();
    assert_eq!(chosen(placement_of(Strategy::Avg)), Some(node(0)));
    assert_eq!(chosen(with_memory), Some(node(1)));
    assert_eq!(chosen(placement_of(Strategy::Payback)), Some(node(2)));
}
