//! Load reports, with their metrics and labels, on their way to splits, placement and plans.

use crate::setup::until;
use deedbook::Cuts;
use deedbook::balance::{self, Balancer, LeaderBalancer, Schedule, Splitter, Switch};
use deedbook::channel::{Channel, Cluster, CommandError, Splitting};
use deedbook::clock::ManualClock;
use deedbook::ids::{BrokerId, BundleId, KeyRange, LogId};
use deedbook::log::MemoryLog;
use deedbook::planner::payback::{self, PaybackPlanner, Places};
use deedbook::planner::split::{Config, SplitAlgorithm, TopicLoad, Topics};
use deedbook::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, LeastLoaded, LoadReport, Mode, Placement, Resource,
    Strategy, UsageConfig,
};
use deedbook::protocol::{Answer, Refused};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(30);

fn broker(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

fn whole() -> BundleId {
    BundleId::new("acme/orders".parse().unwrap(), KeyRange::FULL)
}

/// Waits until splits have ended.
fn wait_for_splits(channel: &Channel) -> Splitting {
    until(|| !channel.splitting().unwrap().reports.is_empty());
    channel.splitting().unwrap()
}

/// Waits until a broker accepts another one as a destination, which it learns from the log. The
/// bundle is free afterwards.
fn wait_until_destination_is_known(one: &Channel, other: &BrokerId) {
    let assign = || one.on(&whole()).assign(other.clone()).wait().unwrap();
    let unknown = Refused::NotADestination {
        broker: other.clone(),
    };
    while let Err(error) = assign() {
        assert_eq!(error, CommandError::Refused(unknown.clone()));
    }
    one.unload(&whole()).wait().unwrap().unwrap();
}

/// A bundle of four topics, where three are allowed, is split between topics after two reports in a
/// row. While splitting is off, reports do not count.
#[test]
fn owner_splits_a_bundle_between_its_topics() {
    let splitter = Splitter::new(Config {
        topics_max: 3,
        hits: 1,
        algorithm: SplitAlgorithm::TopicCountEquallyDivide,
        ..Config::default()
    });
    let channel = Channel::join(Cluster::memory(), broker("a:1")).split(splitter.unwrap());
    let channel = channel.start().unwrap();
    assert!(channel.wait_ready(LIMIT));
    let created = channel.create_namespace(whole().namespace(), None);
    created.wait().unwrap().unwrap();
    channel.place(&whole()).wait().unwrap().unwrap();

    let keys = [10, 20, 3_000, 4_000];
    let topics = keys.map(|key| TopicLoad {
        key,
        ..TopicLoad::default()
    });
    let load = BundleLoad {
        topics: 4,
        ..BundleLoad::default()
    };
    let report = || {
        let load = BrokerLoad {
            bundles: [(whole(), Some(load))].into(),
            ..BrokerLoad::default()
        };
        let topics: Topics = [(whole(), topics.to_vec())].into();
        channel.report_load_by_topic(load, topics);
    };
    channel.switch_splitting(Switch::Off);
    report();
    report();
    assert!(channel.splitting().unwrap().under_way.is_empty());
    channel.switch_splitting(Switch::On);
    report();
    assert!(channel.splitting().unwrap().under_way.is_empty());
    report();
    let splitting = wait_for_splits(&channel);
    assert!(matches!(splitting.reports[0].answer, Answer::Done { .. }));
    assert_eq!(splitting.splits, [("done", 1)].into());
    let parts = channel.owned();
    let topics_of = |part: &BundleId| {
        keys.iter()
            .filter(|key| part.range().contains(**key))
            .count()
    };
    assert_eq!(parts.iter().map(topics_of).collect::<Vec<_>>(), [2, 2]);
}

/// The broker with less load gets the bundle, also if another one places it.
#[test]
fn placement_uses_the_reports_of_all_brokers() {
    for (usage, wanted) in [([80.0, 10.0], "b:1"), ([10.0, 80.0], "a:1")] {
        let cluster = Cluster::memory();
        let [a, b] = ["a:1", "b:1"].map(|name| {
            let channel = Channel::join(cluster.clone(), broker(name));
            let by_load = LeastLoaded::by_usage(UsageConfig::default()).unwrap();
            let channel = channel.placement(by_load).start().unwrap();
            assert!(channel.wait_ready(LIMIT));
            channel
        });
        let created = a.create_namespace(whole().namespace(), None);
        created.wait().unwrap().unwrap();
        wait_until_destination_is_known(&a, &broker("b:1"));
        // The broker that places reports last, so that it has both reports.
        for (channel, usage) in [&b, &a].into_iter().zip([usage[1], usage[0]]) {
            channel.report_load(BrokerLoad {
                cpu: Some(Resource::new(usage, 100.0)),
                ..BrokerLoad::default()
            });
        }
        a.place(&whole()).wait().unwrap().unwrap();
        let owner = a.row(&whole()).unwrap().record.holder().cloned();
        assert_eq!(owner.unwrap().broker, broker(wanted));
    }
}

/// A placement that sends the load that placement observes to the test.
#[derive(Debug)]
struct Observer(mpsc::Sender<ClusterLoad>);

impl Placement for Observer {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        candidates.first().cloned()
    }

    fn observe(&mut self, load: &ClusterLoad) {
        let _ = self.0.send(load.clone());
    }
}

/// One of two reports is ten minutes old. Placement sees it only if the balancer's `report_ttl`
/// allows that.
#[test]
fn placement_uses_the_report_ttl_of_the_balancer() {
    let age = Duration::from_secs(600);
    for (report_ttl, expected) in [(age, vec!["a:1", "b:1"]), (age / 2, vec!["b:1"])] {
        let clock = Arc::new(ManualClock::default());
        let log = Arc::new(MemoryLog::new(LogId::new(1), clock.clone()));
        let cluster = Cluster::embedded(log, clock.clone(), LIMIT);
        let mut schedule = Schedule::default();
        schedule.report_ttl = report_ttl;
        let shedder = Strategy::Avg.settings(Mode::Safe).build().unwrap();
        let balancer = Balancer::new(shedder, balance::Config::default());
        let (sender, observed) = mpsc::channel();
        let channel = Channel::join(cluster.clone(), broker("b:1"));
        let channel = channel.placement(Observer(sender));
        let channel = channel.balance(LeaderBalancer::new(balancer, schedule));
        let channel = channel.start().unwrap();

        cluster
            .loads()
            .publish(&broker("a:1"), BrokerLoad::default());
        clock.advance(age);
        channel.report_load(BrokerLoad::default());
        let load = observed.recv_timeout(LIMIT).unwrap();
        let brokers: Vec<_> = load.brokers.keys().map(BrokerId::as_str).collect();
        assert_eq!(brokers, expected);
        let old = load.brokers.get(&broker("a:1"));
        assert!(old.is_none_or(|old| old.age == age));
    }
}

/// Two brokers that plan only when asked, and four free bundles.
fn pair_with_payback(config: &payback::Config) -> ([Channel; 2], Vec<BundleId>) {
    let cluster = Cluster::memory();
    let brokers = ["a:1", "b:1"].map(|name| {
        let planner = Box::new(PaybackPlanner::new(config.clone()).unwrap());
        let balancer = Balancer::new(planner, balance::Config::default());
        let mut balancer = LeaderBalancer::new(balancer, Schedule::default());
        balancer.switch(Switch::Off);
        let broker = Channel::join(cluster.clone(), name.parse().unwrap());
        let broker = broker.balance(balancer).start().unwrap();
        assert!(broker.wait_ready(LIMIT));
        broker
    });
    let whole = BundleId::new("t/n".parse().unwrap(), KeyRange::FULL);
    let cuts = Cuts::even(KeyRange::FULL, 4).unwrap();
    let bundles = whole.children(&cuts).collect();
    brokers[1]
        .ensure_namespace(whole.namespace(), Some(cuts))
        .wait_result()
        .unwrap();
    (brokers, bundles)
}

#[test]
fn plans_use_bundle_counts_until_a_metric_is_reported() {
    let ([a, b], bundles) = pair_with_payback(&payback::Config::default());
    for bundle in &bundles {
        b.on(bundle)
            .assign("b:1".parse().unwrap())
            .wait_result()
            .unwrap();
    }
    assert_eq!(b.dry_run_balancing().unwrap().moves.len(), 2);
    a.report(LoadReport::new());
    b.report(LoadReport::new().amounts(
        "sessions",
        bundles.iter().cloned().zip([1.0, 7.0, 2.0, 4.0]),
    ));
    let moves = b.dry_run_balancing().unwrap().moves;
    assert!(
        moves
            .iter()
            .map(|planned| &planned.bundle)
            .eq([&bundles[1]])
    );
}

#[test]
fn bundles_are_placed_in_the_zone_that_they_require() {
    let mut config = payback::Config::default();
    config.places.insert(
        "t/n".parse().unwrap(),
        Places::default().require("zone", ["west"]),
    );
    let ([a, b], bundles) = pair_with_payback(&config);
    a.report(LoadReport::new().label("zone", "west"));
    b.report(LoadReport::new().label("zone", "east"));
    for bundle in &bundles {
        b.place(bundle).wait_result().unwrap();
    }
    let plan = b.dry_run_balancing().unwrap();
    assert!(
        plan.brokers
            .values()
            .map(|verdict| verdict.bundles)
            .eq([4, 0])
    );
    assert!(plan.moves.is_empty());
}
