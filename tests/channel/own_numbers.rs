//! Metrics and labels on their way from a broker's report to plans and to placement.

use deedbook::balance::{self, Balancer, LeaderBalancer, Schedule, Switch};
use deedbook::planner::LoadReport;
use deedbook::planner::payback::{Config, PaybackPlanner, Places};
use deedbook::{BundleId, Channel, Cluster, Cuts, KeyRange};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(30);

/// Two brokers that plan only when asked, and four free bundles.
fn start(config: &Config) -> ([Channel; 2], Vec<BundleId>) {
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
    let ([a, b], bundles) = start(&Config::default());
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
    let mut config = Config::default();
    config.places.insert(
        "t/n".parse().unwrap(),
        Places::default().require("zone", ["west"]),
    );
    let ([a, b], bundles) = start(&config);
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
