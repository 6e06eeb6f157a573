//! When balancing pauses and resumes after brokers join, leave or restart.

use super::scene::*;
use crate::held_hooks::{HANDOVER_PAUSE, Hooks};
use crate::leader_loop::round;
use deedbook::balance::{ByCount, LeaderBalancer};
use deedbook::sim::SimulatedCluster;

/// Runs the balancer once a second for `time` seconds, and returns the number of moves.
fn moves_within(cluster: &mut SimulatedCluster, balancer: &mut LeaderBalancer, time: u64) -> usize {
    let second = |_| {
        cluster.advance(seconds(1)).unwrap();
        round(cluster, balancer, Vec::new())
    };
    (0..time).map(second).sum()
}

fn counts(cluster: &SimulatedCluster) -> [usize; 3] {
    ["a", "b", "c"].map(|name| cluster.protocol(&broker(name)).unwrap().held().count())
}

/// After a single restart, the balancer refills the broker immediately, because no other restart
/// may follow.
#[test]
fn balancer_pauses_from_the_second_restart_and_then_evens_out() {
    let (mut cluster, _) = Hooks::cluster(&["a", "b", "c"].repeat(4));
    let mut balancer = LeaderBalancer::from(ByCount::default());
    for (name, expected) in [("a", 4), ("b", 0), ("c", 0)] {
        let name = broker(name);
        cluster.close(&name, seconds(30));
        assert!(unserved_during(&mut cluster, seconds(5)) <= HANDOVER_PAUSE);
        cluster.add_broker(&name);
        assert_eq!(moves_within(&mut cluster, &mut balancer, 40), expected);
    }
    assert_eq!(counts(&cluster)[2], 0);
    for _ in 0..30 {
        cluster.advance(seconds(10)).unwrap();
        round(&mut cluster, &mut balancer, Vec::new());
    }
    assert_eq!(counts(&cluster), [4, 4, 4]);
}

#[test]
fn constant_churn_pauses_balancing_for_at_most_half_an_hour() {
    let (mut cluster, _) = Hooks::cluster(&["a"; 12]);
    let mut balancer = LeaderBalancer::from(ByCount::default());
    let pod = |number: usize| broker(&format!("pod-{number}"));
    let replace = |cluster: &mut SimulatedCluster, number: usize| {
        cluster.close(&pod(number), seconds(5));
        cluster.advance(seconds(1)).unwrap();
        cluster.add_broker(&pod(number + 1));
        cluster.advance(seconds(1)).unwrap();
    };
    for number in 0..3 {
        replace(&mut cluster, number);
    }
    let first_move = (3..100).position(|number| {
        replace(&mut cluster, number);
        round(&mut cluster, &mut balancer, Vec::new());
        cluster.advance(seconds(28)).unwrap();
        round(&mut cluster, &mut balancer, Vec::new()) > 0
    });
    assert!(matches!(first_move, Some(59..=63)), "{first_move:?}");
}

/// The wait between offers doubles, up to 30 s.
#[test]
fn refused_drain_backs_off_and_pauses_the_balancer() {
    let (mut cluster, hooks) = Hooks::cluster(&["a", "b", "b", "b", "b"]);
    let mut balancer = LeaderBalancer::from(ByCount::default());
    hooks.hold("prepare");
    drain_a(&mut cluster);
    for _ in 0..200 {
        cluster.advance(seconds(1)).unwrap();
        drop(hooks.held());
        assert_eq!(round(&mut cluster, &mut balancer, Vec::new()), 0);
    }
    // The drain retries at least every 30 s, which makes 7 offers in 200 s. The five shorter waits
    // of the backoff (1, 2, 4, 8 and 16 s) add at most one each. A retry every second makes 200.
    let offers = hooks.origins().len();
    assert!((7..=12).contains(&offers), "{offers} offers");
    assert!(cluster.is_mine(&broker("a"), &bundle(0, 5)).is_some());
}

/// A round has just run, and the next periodic one would come after a minute.
#[test]
fn balancing_by_count_starts_two_seconds_after_brokers_have_joined() {
    let (mut cluster, _) = Hooks::cluster(&["a", "b", "c"].repeat(5));
    let mut balancer = LeaderBalancer::from(ByCount::default());
    assert_eq!(round(&mut cluster, &mut balancer, Vec::new()), 0);
    let moves = [Some("d"), Some("e"), None, None].map(|joins| {
        if let Some(name) = joins {
            cluster.add_broker(&broker(name));
        }
        cluster.advance(seconds(3) / 2).unwrap();
        round(&mut cluster, &mut balancer, Vec::new())
    });
    assert_eq!(moves, [0, 0, 0, 6]);
}

#[test]
fn balancing_by_count_starts_seconds_after_a_broker_has_left_or_is_replaced() {
    // The bundles of `c` are spread evenly, which leaves the others uneven.
    let owners = [&["a"; 10][..], &["c"; 2]].concat();
    let (mut cluster, _) = Hooks::cluster(&owners);
    let mut balancer = LeaderBalancer::from(ByCount::default());
    cluster.close(&broker("c"), seconds(30));
    assert!(moves_within(&mut cluster, &mut balancer, 5) >= 4);
    cluster.add_broker(&broker("d"));
    assert_eq!(moves_within(&mut cluster, &mut balancer, 5), 4);
    // Two minutes later, a crash is not part of a rolling restart. The lease lasts 10 s.
    assert_eq!(moves_within(&mut cluster, &mut balancer, 120), 0);
    cluster.crash(&broker("d"));
    moves_within(&mut cluster, &mut balancer, 15);
    cluster.add_broker(&broker("c"));
    moves_within(&mut cluster, &mut balancer, 5);
    assert_eq!(counts(&cluster), [4, 4, 4]);
}
