//! Fixed partitions map to bundles and back, and are never split or merged.

use deedbook::balance::{self, Balancer, LeaderBalancer, MergeConfig, Schedule, Splitter};
use deedbook::planner::split::{Config, Topics};
use deedbook::planner::{BundleLoad, ClusterLoad, Mode, Strategy};
use deedbook::protocol::Refused;
use deedbook::{BrokerLoad, BundleId, Channel, Cluster, CommandError, Cuts, KeyRange, Partitions};
use std::time::Duration;

fn broker() -> Channel {
    let broker = Channel::join(Cluster::memory(), "a:1".parse().unwrap());
    let broker = broker.start().unwrap();
    assert!(broker.wait_ready(Duration::from_secs(30)));
    broker
}

#[test]
fn partitions_are_the_bundles_of_their_namespace_in_order() {
    let broker = broker();
    for count in [1, 3, 1_000, 65_536] {
        let partitions = Partitions::new(&format!("t/n{count}"), count).unwrap();
        broker.ensure_partitions(&partitions).wait_result().unwrap();
        let table = broker.snapshot();
        let own = table
            .rows()
            .filter(|(bundle, _)| bundle.namespace() == partitions.namespace());
        let indexes = own.map(|(bundle, _)| {
            let index = partitions.index(bundle).unwrap();
            assert!(bundle.range().contains(partitions.key(index).unwrap()));
            index
        });
        assert!(indexes.eq(0..count));
        assert_eq!(
            (partitions.key(count), partitions.bundle(u32::MAX)),
            (None, None)
        );
        let foreign = BundleId::new("t/other".parse().unwrap(), KeyRange::FULL);
        assert_eq!(partitions.index(&foreign), None);
    }
    for (name, count) in [("t/n", 0), ("t/n", 65_537), ("t/", 1)] {
        assert!(Partitions::new(name, count).is_err());
    }
}

#[test]
fn partition_count_cannot_change() {
    let broker = broker();
    let partitions = Partitions::new("t/n", 2).unwrap();
    let namespace = partitions.namespace().clone();
    for _ in 0..2 {
        broker.ensure_partitions(&partitions).wait_result().unwrap();
    }
    let more = broker.ensure_partitions(&Partitions::new("t/n", 3).unwrap());
    let refused = Refused::PartitionCount {
        namespace: namespace.clone(),
        found: 2,
    };
    assert_eq!(more.wait_result(), Err(refused.into()));

    broker.place_namespace(&namespace).wait().unwrap();
    let [left, right] = [0, 1].map(|index| partitions.bundle(index).unwrap());
    let refused = Err(CommandError::from(Refused::FixedPartitions { namespace }));
    let halves = Cuts::even(left.range(), 2).unwrap();
    assert_eq!(broker.split(&left, halves).wait_result(), refused);
    assert_eq!(broker.merge(&left, &right).wait_result(), refused);
}

#[test]
fn splitter_skips_partitions() {
    let broker = broker();
    let partitions = Partitions::new("t/n", 1).unwrap();
    let ordinary = BundleId::new("t/n".parse().unwrap(), KeyRange::FULL);
    let mut load = BrokerLoad::default();
    for bundle in [partitions.bundle(0).unwrap(), ordinary.clone()] {
        broker
            .ensure_namespace(bundle.namespace(), None)
            .wait_result()
            .unwrap();
        broker.place(&bundle).wait_result().unwrap();
        let big = BundleLoad {
            topics: 5_000,
            ..BundleLoad::default()
        };
        load.bundles.insert(bundle, Some(big));
    }
    let mut cluster = ClusterLoad::default();
    cluster.brokers.insert("a:1".parse().unwrap(), load);
    let mut splitter = Splitter::new(Config {
        hits: 0,
        ..Config::default()
    })
    .unwrap();
    let plan = splitter.round(&broker.snapshot(), cluster, Topics::new());
    assert!(
        plan.splits
            .iter()
            .map(|split| &split.bundle)
            .eq([&ordinary])
    );
}

#[test]
fn leader_merges_other_bundles_instead_of_partitions() {
    let mut schedule = Schedule::default();
    let mut merges = MergeConfig::default();
    schedule.interval = Duration::from_millis(1);
    merges.small_for = Duration::ZERO;
    // The partitions come first by name, and would take up every round.
    (merges.namespace_bundles_min, merges.merges_per_round_max) = (1, 1);
    let shedder = Strategy::Avg.settings(Mode::Safe).build().unwrap();
    let balancer = Balancer::new(shedder, balance::Config::default());
    let broker = Channel::join(Cluster::memory(), "a:1".parse().unwrap());
    let broker = broker.balance(LeaderBalancer::new(balancer, schedule).merging(merges));
    let broker = broker.start().unwrap();
    let timeout = Duration::from_secs(60);
    assert!(broker.wait_ready(timeout));
    let whole = BundleId::new("t/z".parse().unwrap(), KeyRange::FULL);
    for namespace in [
        Partitions::new("t/a", 2).unwrap().namespace(),
        whole.namespace(),
    ] {
        let created = broker.create_namespace(namespace, Cuts::even(KeyRange::FULL, 2));
        created.wait_result().unwrap();
        broker.place_namespace(namespace).wait().unwrap();
    }
    let mut load = BrokerLoad::default();
    let idle = |(bundle, _): (&BundleId, _)| (bundle.clone(), Some(BundleLoad::default()));
    load.bundles.extend(broker.snapshot().rows().map(idle));
    let (sender, merged) = std::sync::mpsc::channel();
    broker.listen(move |bundle, _| {
        if bundle.range() == KeyRange::FULL {
            let _ = sender.send(bundle.clone());
        }
    });
    broker.report_load(load);
    assert_eq!(merged.recv_timeout(timeout), Ok(whole));
}
