//! The limits of avoidance: broken bundles, reference mode, and drains without a working broker.

use super::scene::*;
use crate::leader_loop::round;
use deedbook::balance::{Balancer, ByCount, LeaderBalancer, Reported, Schedule};
use deedbook::planner::{BrokerLoad, Mode, Resource, Strategy};
use deedbook::protocol::Intervention;
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};

const BROKERS: [&str; 3] = ["a", "b", "c"];

fn scene(brokers: &[&str], owners: &[&str]) -> SimulatedCluster {
    own(
        cluster_with(SimulatedCluster::builder(1).rules(2), brokers),
        owners,
    )
}

fn held(cluster: &SimulatedCluster, name: &str) -> usize {
    cluster.protocol(&broker(name)).unwrap().held().count()
}

fn avoids_c(cluster: &SimulatedCluster) -> bool {
    let now = cluster.clock_of(&broker("a")).unwrap();
    let avoided = cluster.protocol(&broker("a")).unwrap().avoided(now);
    avoided.contains_key(&broker("c"))
}

/// Makes `acquire` of a bundle fail on every broker, and moves it.
fn break_bundle(cluster: &mut SimulatedCluster, (index, parts): (usize, u32), to: &str) {
    let bundle = bundle(index, parts);
    let fault = HookFault::fails().in_hook(HookKind::Acquire);
    cluster.break_hooks(fault.for_keys_of(bundle.clone()));
    ask(cluster, "a", &bundle, transfer(to));
}

/// Makes a hook of `c` fail for `lasting` seconds, and transfers three bundles to it.
fn break_c(cluster: &mut SimulatedCluster, hook: HookKind, lasting: u64, parts: u32) {
    let fault = HookFault::fails().in_hook(hook).on_broker(broker("c"));
    cluster.break_hooks(fault.lasting(seconds(lasting)));
    for index in 0..3 {
        ask(cluster, "a", &bundle(index, parts), transfer("c"));
    }
    cluster.advance(seconds(2)).unwrap();
    assert!(avoids_c(cluster));
}

/// Balances by count for this many minutes, and returns the number of moves.
fn balance(cluster: &mut SimulatedCluster, minutes: usize) -> usize {
    let mut balancer = LeaderBalancer::from(ByCount::default());
    let step = |_| {
        cluster.advance(seconds(5)).unwrap();
        round(cluster, &mut balancer, Vec::new())
    };
    (0..minutes * 12).map(step).sum()
}

#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn broken_bundles_do_not_keep_a_healthy_broker_avoided() {
    let mut cluster = scene(&BROKERS, &["a", "b"].repeat(12));
    for index in 0..12 {
        break_bundle(&mut cluster, (index, 24), "c");
    }
    cluster.advance(seconds(2)).unwrap();
    assert!(avoids_c(&cluster));
    let moves = balance(&mut cluster, 15);
    assert_eq!(BROKERS.map(|name| held(&cluster, name)), [4, 4, 4]);
    assert_eq!((moves, avoids_c(&cluster)), (4, false));
}

#[test]
fn broken_bundles_do_not_make_the_others_move() {
    let mut cluster = scene(&BROKERS, &BROKERS.repeat(6));
    for index in 0..6 {
        break_bundle(&mut cluster, (index, 18), BROKERS[(index + 1) % 3]);
        cluster.advance(seconds(2)).unwrap();
    }
    assert_eq!(balance(&mut cluster, 15), 0);
}

/// No broker is overloaded, so Apache Pulsar would move nothing.
#[test]
fn reference_mode_sends_no_probe() {
    for (mode, moves) in [(Mode::Safe, 1), (Mode::Reference, 0)] {
        let mut cluster = scene(&BROKERS, &["a"; 4]);
        break_c(&mut cluster, HookKind::Prepare, 5, 4);
        cluster.advance(seconds(15)).unwrap();
        let report = |name| {
            let held = cluster.protocol(&broker(name)).unwrap().held();
            let mut load = BrokerLoad::default();
            load.bundles
                .extend(held.map(|(bundle, _)| (bundle.clone(), None)));
            load.cpu = Some(Resource::new(load.bundles.len() as f64, 10.0));
            let broker = broker(name);
            let at = cluster.now();
            Reported { broker, load, at }
        };
        let reports = BROKERS.map(report).into();
        let shedder = Strategy::Overload.settings(mode).build().unwrap();
        let balancer = Balancer::new(shedder, Default::default());
        let mut balancer = LeaderBalancer::new(balancer, Schedule::default());
        assert_eq!(round(&mut cluster, &mut balancer, reports), moves);
    }
}

#[test]
fn drain_keeps_its_bundles_until_a_probe_of_the_only_destination_succeeds() {
    let mut cluster = scene(&["a", "c"], &["a"; 8]);
    break_c(&mut cluster, HookKind::Acquire, 300, 8);
    drain_a(&mut cluster);
    cluster.advance(seconds(290)).unwrap();
    assert_eq!(held(&cluster, "a"), 8);
    // The probes are at 10, 30, 70, 150 and 310 s.
    cluster.advance(seconds(40)).unwrap();
    assert_eq!(held(&cluster, "c"), 8);
}

#[test]
fn cancellations_at_the_destination_do_not_count_against_it() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    cluster.break_hooks(HookFault::hangs().in_hook(HookKind::Prepare));
    for _ in 0..4 {
        ask(&mut cluster, "b", &bundle, transfer("b"));
        cluster.advance(seconds(1)).unwrap();
        let cancelled = change(&mut cluster, "b", &bundle, transfer("a"));
        assert_eq!(cancelled.outcome(), "done");
        cluster.advance(seconds(1)).unwrap();
    }
    let now = cluster.clock_of(&broker("a")).unwrap();
    assert_eq!(
        cluster.protocol(&broker("a")).unwrap().avoided(now),
        [].into()
    );
}

#[test]
fn forced_transfer_to_the_owner_withdraws_the_offer() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "b", 5_000);
    ask(&mut cluster, "a", &bundle, transfer("b"));
    cluster.advance(seconds(1)).unwrap();
    let forced = cluster.intervene(&broker("a"), &bundle, Intervention::Transfer(broker("a")));
    assert_eq!(outcome(&mut cluster, forced), "done");
    cluster.advance(seconds(30)).unwrap();
    assert_eq!(held(&cluster, "a"), 1);
}

#[test]
fn stuck_trial_delays_a_drain_only_temporarily() {
    for hook in [HookKind::Release, HookKind::Acquire] {
        let mut cluster = scene(&["a", "c"], &["a"; 4]);
        // The first bundle is prepared first, and so becomes the trial.
        let slow = HookFault::takes(seconds(1)).in_hook(HookKind::Prepare);
        for index in 1..4 {
            cluster.break_hooks(slow.clone().for_keys_of(bundle(index, 4)));
        }
        cluster.break_hooks(HookFault::retries().in_hook(hook).for_keys_of(bundle(0, 4)));
        drain_a(&mut cluster);
        cluster.advance(seconds(120)).unwrap();
        let is_served = |index| cluster.is_mine(&broker("c"), &bundle(index, 4)).is_some();
        assert!((1..4).all(is_served), "{hook:?}");
    }
}

#[test]
fn drain_backs_off_from_a_prepare_that_kills_its_process() {
    let mut cluster = scene(&["a", "c"], &["a"]);
    cluster.break_hooks(HookFault::crashes().in_hook(HookKind::Prepare));
    drain_a(&mut cluster);
    let mut sessions = std::collections::BTreeSet::new();
    for _ in 0..600 {
        cluster.advance(seconds(1)).unwrap();
        sessions.extend(cluster.members().session_of(&broker("c")));
    }
    // A backoff that doubles from 10 s allows six offers. Each may kill a second process too.
    assert!(sessions.len() <= 1 + 2 * 6, "{}", sessions.len());
}

#[test]
fn broker_reclaims_its_bundles_after_every_restart() {
    let mut config = config();
    config.reclaim_grace = seconds(60);
    let builder = SimulatedCluster::builder(1).rules(2).config(config);
    let mut cluster = own(cluster_with(builder, &BROKERS), &["c"; 6]);
    for _ in 0..4 {
        cluster.restart(&broker("c"));
        cluster.advance(seconds(30)).unwrap();
        assert_eq!(held(&cluster, "c"), 6);
    }
}
