//! Rounds in which a report omits the bundles of its broker.

use super::scene::*;
use crate::roll_out::round;
use deedbook::balance::{LeaderBalancer, Reported};
use deedbook::clock::Tick;
use deedbook::planner::{BrokerLoad, BundleLoad, Resource, Strategy};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// After the leader's first round, each broker gets eight equal bundles. Only the reports of
/// `listing` ever show them. Returns the moves and the compared brokers of the next rounds.
fn rounds(listing: &[&str], count: usize) -> Vec<(usize, usize)> {
    let mut cluster = cluster(&NAMES);
    let mut balancer = LeaderBalancer::from(Strategy::Payback);
    round(&mut cluster, &mut balancer, Vec::new());
    let mut cluster = own(cluster, &NAMES.repeat(8));
    let mut each = BundleLoad::default();
    each.short_term.message_rate_in = 1_000.0;
    let reports = Vec::from_iter(NAMES.iter().enumerate().map(|(first, name)| {
        let mut load = BrokerLoad::default();
        if listing.contains(name) {
            let owned = (first..24).step_by(3).map(|index| bundle(index, 24));
            load.bundles = owned.map(|it| (it, Some(each))).collect();
        }
        let points = 1.0 + 8.0 * load.bundles.len() as f64;
        load.cpu = Some(Resource::new(points, 100.0));
        Reported {
            broker: broker(name),
            load,
            at: Tick::ZERO,
        }
    }));
    let next = |_| {
        cluster.advance(seconds(61)).unwrap();
        round(&mut cluster, &mut balancer, reports.clone());
        let plan = &balancer.last().unwrap().plan;
        (plan.moves.len(), plan.brokers.len())
    };
    (0..count).map(next).collect()
}

#[test]
fn broker_whose_bundles_have_just_arrived_does_not_seem_empty() {
    assert_eq!(rounds(&["a", "b"], 1), [(0, 2)]);
}

#[test]
fn broker_that_never_lists_its_bundles_is_still_filled() {
    let rounds = rounds(&["a", "b"], 4);
    assert_eq!(rounds[1].1, 3);
    assert!(rounds.iter().any(|(moves, _)| *moves > 0), "{rounds:?}");
}

#[test]
fn application_that_lists_no_bundles_misses_no_round() {
    assert_eq!(rounds(&[], 2), [(0, 3); 2]);
}
