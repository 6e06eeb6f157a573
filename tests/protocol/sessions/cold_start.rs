//! When the first broker of a namespace appears, its bundles wait briefly for more brokers.

use super::scene::*;
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};

/// Starts the three brokers two seconds apart, and checks that they share 60 bundles.
fn assert_restart_spreads(cluster: &mut SimulatedCluster) {
    for name in NAMES {
        cluster.add_broker(&broker(name));
        cluster.advance(seconds(2)).unwrap();
    }
    cluster.advance(seconds(2)).unwrap();
    let counts = NAMES.map(|name| served_by(cluster, name));
    assert_eq!(counts.iter().sum::<usize>(), 60, "{counts:?}");
    // The simulator places at random, and a bundle avoids the brokers that it has just tried.
    assert!(
        counts.iter().all(|count| (5..=35).contains(count)),
        "{counts:?}"
    );
}

fn stop(cluster: &mut SimulatedCluster, is_graceful: bool) {
    for name in NAMES {
        if is_graceful {
            cluster.close(&broker(name), seconds(10));
        } else {
            cluster.crash(&broker(name));
        }
    }
    cluster.advance(seconds(30)).unwrap();
}

#[test]
fn brokers_that_start_two_seconds_apart_share_the_bundles() {
    for is_graceful in [false, true] {
        assert_restart_spreads(&mut stopped_cluster(is_graceful));
    }
}

#[test]
fn service_that_restarts_beside_a_worker_spreads_its_bundles() {
    for is_graceful in [false, true] {
        let builder = seeded(1).configured_by(broker("worker"), |worker, runtime| {
            worker.run("shop/outbox", 1, runtime, |_, _| std::future::pending())
        });
        let mut cluster = cluster_with(builder, &[]);
        // The brokers' leases end one after another, so that some bundles go to brokers that are
        // dead.
        for name in NAMES {
            cluster.add_broker(&broker(name));
            cluster.advance(seconds(1)).unwrap();
        }
        let mut cluster = own(cluster, &NAMES.repeat(20));
        stop(&mut cluster, is_graceful);
        assert_restart_spreads(&mut cluster);
    }
}

#[test]
fn broker_that_is_not_allowed_the_namespace_does_not_hide_its_restart() {
    let mut config = config();
    let allowed = config.constraints.allowed.entry(namespace()).or_default();
    allowed.primary.extend(NAMES.map(broker));
    let cluster = cluster_with(seeded(1).config(config), &["a", "b", "c", "other"]);
    let mut cluster = own(cluster, &NAMES.repeat(20));
    stop(&mut cluster, true);
    assert_restart_spreads(&mut cluster);
}

#[test]
fn lone_broker_has_everything_after_one_wait_whoever_was_there_before() {
    for name in ["a", "renamed"] {
        for is_graceful in [false, true] {
            let mut cluster = stopped_cluster(is_graceful);
            cluster.add_broker(&broker(name));
            cluster.advance(seconds(4)).unwrap();
            assert_eq!(served_by(&cluster, name), 60, "{name}, {is_graceful}");
        }
    }
}

#[test]
fn first_broker_serves_only_what_clients_ask_for() {
    for is_graceful in [false, true] {
        let mut cluster = stopped_cluster(is_graceful);
        cluster.add_broker(&broker("renamed"));
        cluster.advance(seconds(1)).unwrap();
        let lookup = locate(&mut cluster, "renamed", &bundle(7, 60));
        cluster.advance(seconds(1) / 2).unwrap();
        assert!(cluster.outcome(lookup).is_some());
        assert_eq!(served_by(&cluster, "renamed"), 1);
    }
}

#[test]
fn arrivals_extend_the_wait_to_ten_seconds_at_most() {
    let mut cluster = stopped_cluster(true);
    let names = ["p", "q", "r", "s", "t", "u"];
    for (arrived, name) in names.into_iter().enumerate() {
        // This covers the first 8 s. Without further arrivals, the wait would end after 3 s.
        if (1..=4).contains(&arrived) {
            assert_eq!(served_by(&cluster, "p"), 0, "before {name} arrives");
        }
        cluster.add_broker(&broker(name));
        cluster.advance(seconds(2)).unwrap();
    }
    let counts = names.map(|name| served_by(&cluster, name));
    assert_eq!(counts.iter().sum::<usize>(), 60, "{counts:?}");
}

#[test]
fn takeover_by_a_broker_that_has_just_joined_does_not_wait() {
    let mut cluster = owned_by(&["a"], &["a"; 8]);
    cluster.crash(&broker("a"));
    cluster.add_broker(&broker("b"));
    // The session of `b` is at most a second old when the lease of `a` ends.
    let has_expired =
        |cluster: &SimulatedCluster| cluster.members().session_of(&broker("a")).is_none();
    while !cluster.advance_until(seconds(1), has_expired).unwrap() {
        cluster.restart(&broker("b"));
    }
    cluster.advance(seconds(3) / 2).unwrap();
    assert_eq!(served_by(&cluster, "b"), 8);
}

#[test]
fn offers_that_a_closing_broker_refused_do_not_count_after_its_restart() {
    let names = ["a", "b"];
    let mut cluster = owned_by(&names, &["a"; 60]);
    // With `prepare` hanging, `b` has not answered the offers of `a` when it closes too.
    let slow = HookFault::hangs().in_hook(HookKind::Prepare);
    cluster.break_hooks(slow.lasting(seconds(5)));
    for name in names {
        cluster.close(&broker(name), seconds(10));
        cluster.advance(seconds(1)).unwrap();
    }
    cluster.advance(seconds(30)).unwrap();
    for name in names {
        cluster.add_broker(&broker(name));
    }
    cluster.advance(seconds(5)).unwrap();
    // The simulator places at random.
    let counts = names.map(|name| served_by(&cluster, name));
    assert!(counts.iter().all(|count| *count >= 15), "{counts:?}");
}
