//! Rounds in which a report omits the bundles of its broker.

use super::scene::*;
use crate::leader_loop::round;
use deedbook::balance::{LeaderBalancer, Reported};
use deedbook::clock::Tick;
use deedbook::ids::{BundleId, KeyRange, Namespace};
use deedbook::planner::{BrokerLoad, BundleLoad, Resource, Strategy};
use deedbook::protocol::Request;

/// Returns a report for each broker. Those in `listing` report their bundles with equal loads, and
/// the others seem empty.
fn reports(owners: &[&str], listing: &[&str]) -> Vec<Reported> {
    let mut each = BundleLoad::default();
    each.short_term.message_rate_in = 1_000.0;
    Vec::from_iter(NAMES.iter().map(|name| {
        let mut load = BrokerLoad::default();
        if listing.contains(name) {
            let owned = (0..owners.len()).filter(|index| owners[*index] == *name);
            let owned = owned.map(|index| bundle(index, owners.len() as u32));
            load.bundles = owned.map(|it| (it, Some(each))).collect();
        }
        let points = 1.0 + 8.0 * load.bundles.len() as f64;
        load.cpu = Some(Resource::new(points, 100.0));
        Reported {
            broker: broker(name),
            load,
            at: Tick::ZERO,
        }
    }))
}

/// Gives each broker eight equal bundles after the leader's first round, and runs `count` more
/// rounds. Only the brokers in `listing` report their bundles. Returns the numbers of moves and of
/// compared brokers in each round.
fn rounds(listing: &[&str], count: usize) -> Vec<(usize, usize)> {
    let mut cluster = cluster(&NAMES);
    let mut balancer = LeaderBalancer::from(Strategy::Payback);
    round(&mut cluster, &mut balancer, Vec::new());
    let owners = NAMES.repeat(8);
    let mut cluster = own(cluster, &owners);
    let reports = reports(&owners, listing);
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
fn broker_that_is_refilled_ten_minutes_after_a_deletion_does_not_seem_empty() {
    let owners = NAMES.repeat(8);
    let mut cluster = owned_by(&NAMES, &owners);
    let mut balancer = LeaderBalancer::from(Strategy::Payback);
    round(&mut cluster, &mut balancer, reports(&owners, &NAMES));
    let delete = Request::DeleteNamespace {
        namespace: namespace(),
        expected: None,
    };
    answer(&mut cluster, "c", delete);
    for _ in 0..10 {
        cluster.advance(seconds(61)).unwrap();
        round(&mut cluster, &mut balancer, reports(&[], &NAMES));
    }

    let mut cluster = own(cluster, &owners);
    cluster.advance(seconds(61)).unwrap();
    round(&mut cluster, &mut balancer, reports(&owners, &["a", "b"]));
    assert_eq!(balancer.last().unwrap().stale, [broker("c")]);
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

/// The emptiest broker gets every new bundle, and each is deleted before a report lists it.
#[test]
fn empty_broker_that_gets_short_lived_bundles_is_filled() {
    for strategy in [Strategy::Avg, Strategy::Payback] {
        let owners = ["a", "b"].repeat(8);
        let mut cluster = owned_by(&NAMES, &owners);
        let mut balancer = LeaderBalancer::from(strategy);
        round(&mut cluster, &mut balancer, Vec::new());
        let has_moves = (0..4).any(|index| {
            cluster.advance(seconds(60)).unwrap();
            let namespace = Namespace::new(format!("rooms/{index}")).unwrap();
            let room = BundleId::new(namespace.clone(), KeyRange::FULL);
            let create = Request::CreateNamespace {
                namespace: namespace.clone(),
                cuts: None,
                expected: None,
            };
            answer(&mut cluster, "c", create);
            change(&mut cluster, "c", &room, assign("c"));
            cluster.advance(seconds(1)).unwrap();
            let moves = round(&mut cluster, &mut balancer, reports(&owners, &NAMES));
            let delete = Request::DeleteNamespace {
                namespace,
                expected: None,
            };
            answer(&mut cluster, "c", delete);
            moves > 0
        });
        assert!(has_moves, "{strategy}");
    }
}

/// Runs twelve rounds of `avg` for the busy bundles of these `owners`, and returns whether it moves
/// any. Before every round whose number is a multiple of `period`, each broker also gets 16 idle
/// bundles, which no report lists and which are deleted after the round.
fn balances_beside_short_lived_bundles(owners: &[&str], period: usize) -> bool {
    let mut cluster = owned_by(&NAMES, owners);
    let mut balancer = LeaderBalancer::from(Strategy::Avg);
    round(&mut cluster, &mut balancer, Vec::new());
    (0..12).any(|index| {
        cluster.advance(seconds(60)).unwrap();
        let namespace = Namespace::new(format!("rooms/{index}")).unwrap();
        let cuts = deedbook::Cuts::bundles(48).unwrap();
        let create = Request::CreateNamespace {
            namespace: namespace.clone(),
            cuts: Some(cuts.clone()),
            expected: None,
        };
        answer(&mut cluster, "c", create);
        if index % period == 0 {
            for (range, owner) in cuts.parts(KeyRange::FULL).zip(NAMES.iter().cycle()) {
                let room = BundleId::new(namespace.clone(), range);
                change(&mut cluster, "c", &room, assign(owner));
            }
        }
        cluster.advance(seconds(1)).unwrap();
        let moves = round(&mut cluster, &mut balancer, reports(owners, &NAMES));
        // Only the first wave may be lasting load.
        let left_out = &balancer.last().unwrap().stale;
        assert!(index == 0 || left_out.is_empty(), "round {index}");
        let delete = Request::DeleteNamespace {
            namespace,
            expected: None,
        };
        answer(&mut cluster, "c", delete);
        moves > 0
    })
}

#[test]
fn short_lived_bundles_do_not_stop_balancing() {
    assert!(balances_beside_short_lived_bundles(&["a"; 12], 1));
}

/// The brokers differ by 24 points, on which `avg` acts only after eight consecutive rounds.
#[test]
fn waves_of_short_lived_bundles_do_not_stop_balancing() {
    let owners = [["a"; 3], ["a"; 3], ["b"; 3], ["c"; 3]].concat();
    for period in [2, 3, 5, 8, 11] {
        let balances = balances_beside_short_lived_bundles(&owners, period);
        assert!(balances, "a wave every {period} rounds");
    }
}
