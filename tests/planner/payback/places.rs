//! Placement rules by label, and headroom for failures.

use super::service::{Service, planner, rule};
use crate::support::{broker, bundle_of, namespace};
use deedbook::planner::payback::{PaybackPlanner, Places};
use deedbook::planner::{AtRandom, Placement, Shedder};

/// A planner with placement rules for the namespace `t/p`.
fn placing(places: Places) -> PaybackPlanner {
    planner(|config| config.places = [(namespace("t/p"), places)].into())
}

#[test]
fn required_zones_override_load() {
    let mut service = Service::new(&[("a1", &[]), ("a2", &[])]).with("b1", "t/p", &[10.0; 8]);
    let mut planner = placing(Places::default().require("zone", ["a"]));
    let plans = [(); 9].map(|()| service.round(&mut planner));
    assert_eq!(service.counts("t/p"), [4, 4, 0]);
    assert_eq!(rule(&plans[8], "a1"), "no_legal_destination");
    assert!(planner.findings().unwrap().misplaced.is_empty());
    let mut nowhere = placing(Places::default().require("zone", ["z"]));
    assert!(service.round(&mut nowhere).moves.is_empty());
    assert_eq!(nowhere.findings().unwrap().misplaced, [namespace("t/p")]);
}

#[test]
fn spread_namespace_is_offset_by_other_load() {
    let service = Service::new(&[("b1", &[5.0; 6]), ("c1", &[5.0; 6])]);
    let mut service = service.with("a1", "t/p", &[5.0; 6]);
    service.round(&mut placing(Places::default().spread("zone")));
    assert_eq!(
        (service.counts("t/p"), service.sums()),
        (vec![2; 3], vec![30.0; 3])
    );
}

#[test]
fn preferred_zone_may_be_twenty_points_hotter() {
    let mut service = Service::new(&[("a1", &[])]).with("b1", "t/p", &[5.0; 12]);
    let mut planner = placing(Places::default().prefer("zone", ["a"]));
    for _ in 0..3 {
        service.round(&mut planner);
        assert_eq!(service.sums(), [40.0, 20.0]);
    }
}

/// The cluster has 120 sessions. If one broker is lost, the other two get 60 each. If zone `a` is
/// lost, one broker gets all.
#[test]
fn findings_report_failover_headroom() {
    let mut service = Service::new(&[("a1", &[40.0]), ("a2", &[40.0]), ("b1", &[40.0])]);
    let mut planner = planner(|config| config.survive.push("zone".into()));
    service.round(&mut planner);
    let found = planner.findings().unwrap().headroom.iter();
    let found: Vec<_> = found
        .map(|headroom| (headroom.lost.as_str(), headroom.points, headroom.has_room()))
        .collect();
    assert_eq!(found, [("a1", Some(60.0), true), ("a", Some(120.0), false)]);
}

/// All brokers are at 70 points. Each broker of zone `a` must be able to take 40 from the other.
#[test]
fn headroom_is_reserved_in_restricted_pools() {
    let some = &[5.0; 6];
    let all = &[5.0; 14];
    let service = Service::new(&[("a1", some), ("a2", some), ("b1", all), ("b2", all)]);
    let mut service = service
        .with("a1", "t/p", &[40.0])
        .with("a2", "t/p", &[40.0]);
    let mut planner = placing(Places::default().require("zone", ["a"]));
    for _ in 0..3 {
        service.round(&mut planner);
        assert_eq!(service.sums(), [60.0, 60.0, 80.0, 80.0]);
        assert!(planner.findings().unwrap().headroom[0].has_room());
    }
}

#[test]
fn placement_follows_the_same_rules_and_loads_as_plans() {
    let service = Service::new(&[("a1", &[1.0; 30]), ("a2", &[1.0; 20]), ("b1", &[1.0; 10])]);
    let (load, context) = service.reports(|_, report| report);
    let brokers = ["a1", "a2", "b1"].map(broker);
    let placed = |places, given: Option<Box<dyn Placement>>| {
        let mut placement = placing(places).placement(given).unwrap();
        placement.observe_profiles(&context.profiles);
        placement.observe(&load);
        let all = (0..8).filter_map(|at| placement.place(&bundle_of("t/p", at, at + 1), &brokers));
        let all: Vec<_> = all.collect();
        brokers
            .each_ref()
            .map(|place| all.iter().filter(|placed_on| *placed_on == place).count())
    };
    let any = Places::default;
    assert_eq!(placed(any(), None), [0, 0, 8]);
    assert_eq!(placed(any().require("zone", ["a"]), None), [0, 8, 0]);
    assert_eq!(placed(any().prefer("zone", ["a"]), None), [0, 8, 0]);
    assert_eq!(placed(any().spread("zone"), None), [0, 4, 4]);
    assert_eq!(placed(any().require("zone", ["z"]), None), [0; 3]);
    assert_eq!(
        placed(
            any().require("zone", ["b"]),
            Some(Box::new(AtRandom::new(1)))
        ),
        [0, 0, 8]
    );
}

/// Zone `b` has one broker left. Half of the 240 sessions would be too many for it.
#[test]
fn spread_yields_at_the_limit_of_a_broker_unless_it_is_strict() {
    let after_rounds = |strict, on: &str| {
        let service = Service::new(&[("a1", &[]), ("a2", &[]), ("a3", &[]), ("b1", &[])]);
        let mut service = service.with(on, "t/p", &[5.0; 48]);
        let mut places = Places::default().spread("zone");
        places.strict_spread = strict;
        let mut planner = placing(places);
        let plans = [(); 12].map(|()| service.round(&mut planner));
        assert!(plans[6..].iter().all(|plan| plan.moves.is_empty()));
        (
            service.sums()[3],
            planner.findings().unwrap().yielded.clone(),
        )
    };
    assert_eq!(after_rounds(false, "a1"), (95.0, vec![namespace("t/p")]));
    assert_eq!(after_rounds(false, "b1"), (100.0, vec![namespace("t/p")]));
    assert_eq!(after_rounds(true, "a1"), (120.0, Vec::new()));
}

/// Bundles are 10 points each, and the broker of zone `b` is at 80.
#[test]
fn placement_does_not_overload_a_broker_for_a_spread() {
    let service = Service::new(&[("a1", &[]), ("a2", &[]), ("b1", &[10.0; 8])]);
    let (load, context) = service.reports(|_, report| report);
    let mut placement = placing(Places::default().spread("zone"))
        .placement(None)
        .unwrap();
    placement.observe_profiles(&context.profiles);
    placement.observe(&load);
    let brokers = ["a1", "a2", "b1"].map(broker);
    let placed = (0..12).map(|at| placement.place(&bundle_of("t/p", at, at + 1), &brokers));
    assert_eq!(
        placed
            .filter(|destination| *destination == Some(broker("b1")))
            .count(),
        2
    );
}

#[test]
fn choice_among_equal_bundles_spreads_each_namespace() {
    let namespaces = ["t/a", "t/b", "t/c"];
    let service = Service::new(&[("b1", &[])]);
    let fill = |service: Service, name| service.with("a1", name, &[2.0; 12]);
    let mut service = namespaces.into_iter().fold(service, fill);
    service.round(&mut planner(|_| ()));
    let moved = namespaces.map(|name| service.counts(name)[1]);
    assert!(
        moved.iter().all(|count| (5..=6).contains(count)),
        "{moved:?}"
    );
}
