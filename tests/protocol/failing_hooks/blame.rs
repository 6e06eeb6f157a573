//! A failure counts against a broker only with evidence, and expires within minutes.

use super::scene::*;
use crate::support::cases::selected;
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};
use std::time::Duration;

fn break_acquire(cluster: &mut SimulatedCluster, name: &str, fault: HookFault) {
    cluster.break_hooks(fault.in_hook(HookKind::Acquire).on_broker(broker(name)));
}

#[test]
fn brokers_that_are_lost_together_cost_one_lease() {
    let names = ["a", "b", "c", "d", "e", "f"];
    let config = config();
    let lease = config.session_ttl.mul_f64(1.0 + config.drift);
    // The leader reassigns within one retry interval. A second one allows for messages and hooks.
    let limit = lease + config.expiry_margin + config.retry_interval * 2;

    for seed in selected(0..16) {
        // Brokers that start at different times also lose their leases at different times.
        let mut cluster = cluster_with(seeded(seed), &names[..1]);
        for name in &names[1..] {
            cluster.add_broker(&broker(name));
            let gap = Duration::from_millis(500 + 170 * seed);
            cluster.advance(gap).unwrap();
        }
        let mut cluster = own(cluster, &names.repeat(10));

        // Two to five brokers are lost. In half of the runs they include the leader, `a`.
        let mut order = names;
        if seed % 2 == 0 {
            order.reverse();
        }
        let (lost, survivors) = order.split_at(2 + seed as usize / 2 % 4);
        for name in lost {
            cluster.crash(&broker(name));
        }
        cluster.advance(limit).unwrap();

        let served = survivors.iter().map(|name| served_by(&cluster, name));
        assert_eq!(served.sum::<usize>(), 60, "seed {seed}");
        assert!(lines(&cluster, &["unassigned-2"]).is_empty(), "seed {seed}");
    }
}

#[test]
fn restarted_brokers_do_not_quarantine_what_was_assigned_while_they_were_down() {
    let mut cluster = cluster(&["a"]);
    for name in ["b", "c"] {
        cluster.add_broker(&broker(name));
    }
    create(&mut cluster, 20);
    for name in ["b", "c"] {
        cluster.crash(&broker(name));
    }
    for index in 0..20 {
        ask(&mut cluster, "a", &bundle(index, 20), assign("b"));
    }
    for name in ["b", "c"] {
        cluster.advance(seconds(2)).unwrap();
        cluster.restart(&broker(name));
    }
    cluster.advance(seconds(2)).unwrap();
    let served = ["a", "b", "c"].map(|name| served_by(&cluster, name));
    assert_eq!(served.iter().sum::<usize>(), 20);
}

/// Returns a cluster in which `a` was given 60 bundles, and three transfers to `c` have failed. The
/// `acquire` of `c` fails for the time `lasting`.
fn after_failures_on_c(lasting: Duration) -> SimulatedCluster {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"; 60]);
    break_acquire(&mut cluster, "c", HookFault::fails().lasting(lasting));
    for index in 0..3 {
        ask(&mut cluster, "a", &bundle(index, 60), transfer("c"));
    }
    cluster.advance(seconds(5)).unwrap();
    assert_eq!(avoided_by(&cluster, "b").len(), 1);
    cluster
}

#[test]
fn broker_shares_in_a_takeover_five_minutes_after_its_failures() {
    let mut cluster = after_failures_on_c(seconds(5));
    cluster.advance(seconds(300)).unwrap();
    assert_eq!(avoided_by(&cluster, "b"), []);

    cluster.crash(&broker("a"));
    cluster.advance(seconds(15)).unwrap();
    // The simulator places at random.
    let counts = ["b", "c"].map(|name| served_by(&cluster, name));
    assert!(counts.iter().all(|count| *count >= 15), "{counts:?}");
}

#[test]
fn broker_that_is_still_broken_is_avoided_again_after_one_failure() {
    let mut cluster = after_failures_on_c(seconds(3_600));
    cluster.advance(seconds(300)).unwrap();
    assert_eq!(avoided_by(&cluster, "b"), []);

    ask(&mut cluster, "a", &bundle(3, 60), transfer("c"));
    cluster.advance(seconds(1)).unwrap();
    assert_eq!(avoided_by(&cluster, "b").len(), 1);
}

#[test]
fn failures_do_not_expire_during_a_probe() {
    let mut cluster = after_failures_on_c(seconds(5));
    cluster.advance(seconds(280)).unwrap();
    break_acquire(&mut cluster, "c", HookFault::hangs());
    ask(&mut cluster, "a", &bundle(3, 60), transfer("c"));
    cluster.advance(seconds(50)).unwrap();
    assert_eq!(avoided_by(&cluster, "b").len(), 1);
}

#[test]
fn drain_ends_within_three_minutes_of_a_repair() {
    for fault in [HookFault::fails(), HookFault::crashes()] {
        // A lone bundle is used for every probe, so its own backoff grows too.
        for count in selected([1, 6]) {
            let mut cluster = owned_by(&["a", "b"], &vec!["a"; count]);
            break_acquire(&mut cluster, "b", fault.clone().lasting(seconds(1_500)));
            drain_a(&mut cluster);
            cluster.advance(seconds(1_500 + 180)).unwrap();
            assert_eq!(served_by(&cluster, "b"), count, "{fault:?}");
        }
    }
}

#[test]
fn crash_loop_is_over_after_ten_minutes_of_uptime() {
    let mut cluster = cluster(&["a"]);
    create(&mut cluster, 40);
    cluster.add_broker(&broker("b"));
    for _ in 0..2 {
        cluster.advance(seconds(400)).unwrap();
        cluster.restart(&broker("b"));
    }
    cluster.advance(seconds(620)).unwrap();
    for index in 0..40 {
        locate(&mut cluster, "a", &bundle(index, 40));
    }
    cluster.advance(seconds(1)).unwrap();
    assert!(served_by(&cluster, "b") >= 10);
}

/// Each outage is about as long as a lease, so some sessions survive them and others do not.
#[test]
fn outages_of_the_store_are_no_crash_loop() {
    let names = ["a", "b", "c", "d"];
    let mut lost_sessions = 0;
    for seed in selected(1..=6) {
        let mut cluster = own(cluster_with(seeded(seed), &names), &names.repeat(12));
        for _ in 0..2 {
            let before = cluster.members().sessions().clone();
            for name in names {
                cluster.cut_registry(&broker(name), seconds(8));
                cluster.cut_log(&broker(name), seconds(8));
            }
            cluster.advance(seconds(240)).unwrap();
            let members = cluster.members();
            lost_sessions += before.keys().filter(|it| !members.is_alive(**it)).count();
        }
        assert!(cluster.table().attempts().is_empty(), "seed {seed}");
    }
    assert!(lost_sessions > 0);
}
