//! Placement under `ByCount`, and merges and splits by the application's metrics.

use crate::setup::pause;
use deedbook::balance::{
    Balancer, ByCount, Config, LeaderBalancer, MergeConfig, Schedule, Splitter, Switch,
};
use deedbook::planner::{BrokerLoad, BundleLoad, LoadReport, Mode, split};
use deedbook::{BundleId, Channel, Cluster, Cuts, KeyRange, Strategy};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

/// Creates a namespace of free bundles, and lets placement choose their owners.
fn create(broker: &Channel, parts: u32) -> Vec<BundleId> {
    let whole = BundleId::new("t/n".parse().unwrap(), KeyRange::FULL);
    let cuts = Cuts::even(KeyRange::FULL, parts).unwrap();
    let bundles: Vec<_> = whole.children(&cuts).collect();
    let created = broker.create_namespace(whole.namespace(), Some(cuts));
    created.wait_result().unwrap();
    let located = bundles
        .iter()
        .map(|bundle| broker.locate_key(bundle.namespace(), bundle.range().lower(), LIMIT));
    for pending in located.collect::<Vec<_>>() {
        pending.wait_result().unwrap();
    }
    bundles
}

/// Balancing is off, so the counts are the work of placement alone.
#[test]
fn placement_stays_even_through_a_rolling_restart() {
    let cluster = Cluster::memory();
    let start = |index: usize| {
        let builder = Channel::join(cluster.clone(), format!("b{index}:1").parse().unwrap());
        let broker = builder.balance(ByCount::default()).start().unwrap();
        broker.switch_balancing(Switch::Off);
        assert!(broker.wait_ready(LIMIT));
        broker
    };
    let mut brokers = [0, 1, 2, 3].map(start);
    // The last one to start knows all others.
    let counts = |broker: &Channel| {
        let mut counts: Vec<_> = broker.read(|table| {
            table
                .holders()
                .map(|holder| table.held_by(holder).count())
                .collect()
        });
        counts.sort_unstable();
        counts
    };
    create(&brokers[3], 48);
    assert_eq!(counts(&brokers[3]), [12; 4]);
    for (index, broker) in brokers.iter_mut().enumerate() {
        broker.close(LIMIT).wait().unwrap();
        *broker = start(index);
        assert_eq!(counts(broker), [16; 3]);
    }
}

/// A report of bundles without traffic, with these percentages of the broker's limit.
fn backlog(bundles: &[BundleId], amounts: [f64; 4]) -> LoadReport {
    let mut load = BrokerLoad::default();
    let idle = BundleLoad {
        topics: 2,
        ..BundleLoad::default()
    };
    load.bundles
        .extend(bundles.iter().map(|bundle| (bundle.clone(), Some(idle))));
    let report = LoadReport::from(load).limit("backlog", 100.0);
    report.amounts("backlog", bundles.iter().cloned().zip(amounts))
}

#[test]
fn bundles_that_are_big_in_a_metric_are_not_merged() {
    let mut schedule = Schedule::default();
    let mut merges = MergeConfig::default();
    schedule.interval = Duration::from_millis(1);
    (
        merges.small_for,
        merges.namespace_bundles_min,
        merges.merges_per_round_max,
    ) = (Duration::ZERO, 1, 1);
    let balancer = Balancer::new(
        Strategy::Avg.settings(Mode::Safe).build().unwrap(),
        Config::default(),
    );
    let balancer = LeaderBalancer::new(balancer, schedule).merging(merges);
    let builder = Channel::join(Cluster::memory(), "a:1".parse().unwrap());
    let broker = builder.balance(balancer).start().unwrap();
    assert!(broker.wait_ready(LIMIT));
    let bundles = create(&broker, 4);
    broker.report(backlog(&bundles, [35.0, 35.0, 6.0, 6.0]));
    // The left pair would have been merged first.
    while broker.read(|table| table.deleted().count()) == 0 {
        pause();
    }
    let merged = broker.read(|table| {
        table
            .deleted()
            .all(|(bundle, _)| bundles[2..].contains(bundle))
    });
    assert!(merged);
}

#[test]
fn bundle_with_more_than_half_of_a_brokers_limit_is_split() {
    let config = split::Config {
        hits: 0,
        ..split::Config::default()
    };
    let builder = Channel::join(Cluster::memory(), "a:1".parse().unwrap());
    let broker = builder
        .split(Splitter::new(config).unwrap())
        .start()
        .unwrap();
    assert!(broker.wait_ready(LIMIT));
    let bundles = create(&broker, 4);
    broker.report(backlog(&bundles, [50.0, 51.0, 1.0, 1.0]));
    let planned = broker.splitting().unwrap().last.splits;
    let planned = planned
        .iter()
        .map(|split| (&split.bundle, split.reason.rule()));
    assert!(planned.eq([(&bundles[1], "metric")]));
}
