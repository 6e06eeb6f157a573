//! The timing of takeovers, and that no two brokers serve meanwhile.

use super::scene::*;
use crate::support::cases::selected;
use deedbook::protocol::Config;
use deedbook::sim::SimulatedCluster;
use std::time::Duration;

/// The two brokers that do not lead.
fn followers(cluster: &SimulatedCluster) -> [&'static str; 2] {
    let leads = leader(cluster).unwrap();
    let mut others = ["a", "b", "c"].into_iter().filter(|name| *name != leads);
    [others.next().unwrap(), others.next().unwrap()]
}

/// A leader whose own session is in doubt cleans up nothing, and is not ready. The next leader sees
/// that the session has expired, lists the pending takeover, and then takes over.
#[test]
fn leader_without_a_valid_lease_leaves_cleanup_to_its_successor() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b", "c"]);
    let first = leader(&cluster).unwrap();
    let [dies, _] = followers(&cluster);
    let index = ["a", "b", "c"].iter().position(|name| *name == dies);
    let bundle = bundle(index.unwrap(), 3);
    cluster.cut_registry(&broker(&first), seconds(300));
    cluster.crash(&broker(dies));
    let next = |cluster: &SimulatedCluster| leader(cluster).is_some_and(|name| name != first);
    assert!(cluster.advance_until(seconds(60), next).unwrap());
    assert_eq!(owner(&cluster, &bundle).as_deref(), Some(dies));
    assert!(!cluster.is_ready(&broker(&first)), "it is not ready");

    let next = leader(&cluster).unwrap();
    let waits = |cluster: &SimulatedCluster| {
        let waits = cluster.protocol(&broker(&next)).unwrap().waits();
        waits
            .into_iter()
            .find(|wait| wait.holder.broker == broker(dies))
    };
    let seen = cluster.advance_until(seconds(30), |cluster| waits(cluster).is_some());
    assert!(seen.unwrap());
    let wait = waits(&cluster).unwrap();
    assert_eq!(wait.until, wait.since.after(config().expiry_margin));
    let seen = cluster.now();
    until_owned(&mut cluster, seconds(60), &bundle, &next);
    assert!(cluster.now().since(seen) < seconds(1));
    let overridden = |name: &str| {
        let protocol = cluster.protocol(&broker(name)).unwrap();
        protocol.counters().overrides
    };
    assert_eq!(overridden(&first), 0);
}

/// A broker that registers again in time keeps its bundles.
#[test]
fn broker_that_returns_in_time_keeps_its_bundles() {
    let config = Config::default();
    let mut config = config;
    config.reclaim_grace = seconds(60);
    let cluster = cluster_with(seeded(1).config(config), &["a", "b", "c"]);
    let [dies, _] = followers(&cluster);
    let mut cluster = own(cluster, &[dies]);
    let bundle = bundle(0, 1);
    let before = row(&cluster, &bundle);
    cluster.crash(&broker(dies));
    cluster.advance(seconds(50)).unwrap();
    assert_eq!(row(&cluster, &bundle), before, "nobody took it");
    cluster.restart(&broker(dies));
    cluster.advance(seconds(60)).unwrap();
    let after = row(&cluster, &bundle);
    assert_eq!(owner(&cluster, &bundle).as_deref(), Some(dies));
    assert!(after.fence > before.fence, "in a session of its own");
}

/// The bound on drift: an owner that is cut off stops serving before another process takes over,
/// however far their clocks drift apart within the bound. The other process has the same name, and
/// so has not yet waited for the session's end. Each seed has other clocks. The simulator checks
/// after each event that no two processes serve.
#[test]
fn takeover_never_overlaps_the_former_owner_within_the_drift_bound() {
    for seed in selected(0..40) {
        let mut config = Config::default();
        config.drift = 0.2;
        let builder = seeded(seed).config(config);
        let mut cluster = own(cluster_with(builder, &["a", "b"]), &["b"]);
        let bundle = bundle(0, 1);
        let before = row(&cluster, &bundle).fence;
        cluster.cut_registry(&broker("b"), seconds(300));
        cluster.cut_log(&broker("b"), seconds(300));
        cluster.replace(&broker("b"), Duration::from_millis(1));
        // The leader or the new process takes it: their delays end at about the same time.
        let serves = |cluster: &SimulatedCluster, name| {
            let fence = cluster.is_mine(&broker(name), &bundle);
            fence.is_some_and(|fence| fence > before)
        };
        let taken = |cluster: &SimulatedCluster| serves(cluster, "a") || serves(cluster, "b");
        assert!(
            cluster.advance_until(seconds(60), taken).unwrap(),
            "seed {seed}"
        );
    }
}

/// The bound holds at whichever moment between two heartbeats the owner dies, and whether or not it
/// leads.
#[test]
fn takeover_completes_within_the_lease_and_a_second() {
    for seed in selected(0..30) {
        let mut cluster = own(cluster_with(seeded(seed), &["a", "b", "c"]), &["a"]);
        cluster.advance(Duration::from_millis(seed * 111)).unwrap();
        cluster.crash(&broker("a"));
        let unserved = unserved_during(&mut cluster, seconds(30));
        assert!(unserved <= seconds(11), "seed {seed}: {unserved:?}");
    }
}

/// The owner hears nothing, and serves for as long as its clock allows. Half of all clocks are at
/// the bound of the drift. The simulator checks after each event that no two processes serve.
#[test]
fn partitioned_owner_stops_in_time_however_its_session_ends() {
    for seed in selected(0..40) {
        let mut config = Config::default();
        (config.drift, config.expiry_margin) = (0.2, Duration::ZERO);
        let mut cluster = own(
            cluster_with(seeded(seed).config(config), &["a", "b"]),
            &["b"],
        );
        cluster.cut_registry(&broker("b"), seconds(300));
        cluster.cut_log(&broker("b"), seconds(300));
        if seed % 2 == 0 {
            cluster.end_session(&broker("b"));
        }
        // Some of its renewals still arrive.
        let is_taken =
            |cluster: &SimulatedCluster| cluster.is_mine(&broker("a"), &bundle(0, 1)).is_some();
        assert!(
            cluster.advance_until(seconds(250), is_taken).unwrap(),
            "seed {seed}"
        );
    }
}

#[test]
fn supervised_restart_serves_immediately() {
    let unserved = |builder| {
        let mut cluster = own(cluster_with(builder, &["a", "b"]), &["a"]);
        cluster.restart(&broker("a"));
        unserved_during(&mut cluster, seconds(30))
    };
    assert!(unserved(seeded(1).supervised()) < seconds(1));
    assert!(unserved(seeded(1)) > seconds(6));
}

#[test]
fn restart_does_not_lengthen_the_outage() {
    let outage = |restart_after: Option<u64>| {
        let mut cluster = own(cluster_with(seeded(1), &["a", "b"]), &["b"]);
        cluster.crash(&broker("b"));
        let before = unserved_during(&mut cluster, seconds(restart_after.unwrap_or(0)));
        if restart_after.is_some() {
            cluster.restart(&broker("b"));
        }
        before + unserved_during(&mut cluster, seconds(30))
    };
    let longest = outage(None) + config().expiry_margin;
    for restart_after in [0, 3, 6] {
        assert!(outage(Some(restart_after)) <= longest, "{restart_after}");
    }
}
