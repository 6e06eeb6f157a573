//! The bundles of a new tenant are spread among brokers that are about equally loaded.

use crate::support::{broker, bundle_of};
use deedbook::internal::placement_for;
use deedbook::planner::{BundleLoad, ClusterLoad, Mode, Placement, Resource, Strategy};

const BROKERS: [&str; 3] = ["a", "b", "c"];
const BY_LOAD: [Strategy; 2] = [Strategy::Avg, Strategy::Payback];

/// The default placement of a strategy, for brokers with these numbers of equally busy bundles. The
/// bundles of broker `a` are in the namespace `old/a`, and so on.
fn placement(strategy: Strategy, counts: [u32; 3], rate: f64) -> Box<dyn Placement> {
    let shedder = strategy.settings(Mode::Safe).build().unwrap();
    let mut placement = placement_for(&*shedder, None).unwrap();
    let mut load = ClusterLoad::default();
    let mut each = BundleLoad::default();
    each.short_term.message_rate_in = rate;
    for (name, count) in BROKERS.into_iter().zip(counts) {
        let report = load.brokers.entry(broker(name)).or_default();
        let usage = rate * f64::from(count);
        report.traffic.message_rate_in = usage;
        report.cpu = Some(Resource {
            usage,
            limit: 4_000.0,
        });
        for key in 0..count {
            let bundle = bundle_of(&format!("old/{name}"), key, key + 1);
            placement.follow(&bundle, Some(&broker(name)));
            report.bundles.insert(bundle, Some(each));
        }
    }
    placement.observe(&load);
    placement
}

/// Places six bundles of a namespace, and returns how many each candidate gets.
fn place_six<const N: usize>(
    mut placement: Box<dyn Placement>,
    namespace: &str,
    candidates: [&str; N],
) -> [usize; N] {
    let candidates = candidates.map(broker);
    let place = |key| placement.place(&bundle_of(namespace, key, key + 1), &candidates);
    let chosen = Vec::from_iter((0..6).filter_map(place));
    candidates.map(|candidate| chosen.iter().filter(|it| **it == candidate).count())
}

#[test]
fn slightly_emptier_broker_gets_only_its_share() {
    for strategy in BY_LOAD {
        for rate in [10.0, 0.0] {
            let placement = placement(strategy, [200, 190, 200], rate);
            let shares = place_six(placement, "new/tenant", BROKERS);
            assert_eq!(shares, [2, 2, 2], "{strategy} at a rate of {rate}");
        }
    }
}

#[test]
fn clearly_emptier_broker_comes_first() {
    for strategy in BY_LOAD {
        for rate in [10.0, 0.0] {
            let placement = placement(strategy, [200, 160, 200], rate);
            let shares = place_six(placement, "new/tenant", BROKERS);
            assert_eq!(shares, [0, 6, 0], "{strategy} at a rate of {rate}");
        }
    }
}

#[test]
fn handovers_go_to_the_emptiest_broker() {
    for strategy in BY_LOAD {
        for rate in [10.0, 0.0] {
            let placement = placement(strategy, [200, 190, 200], rate);
            let shares = place_six(placement, "old/a", ["b", "c"]);
            assert_eq!(shares, [6, 0], "{strategy} at a rate of {rate}");
        }
    }
}

#[test]
fn placement_by_count_stays_exact() {
    let placement = placement(Strategy::Count, [200, 190, 200], 10.0);
    assert_eq!(place_six(placement, "new/tenant", BROKERS), [0, 6, 0]);
}
