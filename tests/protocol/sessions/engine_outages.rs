//! Outages of the engine that hit all brokers.

use super::scene::*;
use deedbook::internal::{HookPool, SimulatedService};
use deedbook::sim::{Builder, HookFault, HookKind, SimulatedCluster, Span};
use deedbook::state::State;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

const BROKERS: [&str; 3] = ["a", "b", "c"];

/// Returns a cluster in which each broker serves one bundle, and has cached writes.
fn write_back_cluster(builder: Builder) -> SimulatedCluster {
    let mut cluster = own(cluster_with(builder, &BROKERS), &BROKERS);
    let mut service = SimulatedService::new(&mut cluster);
    service.set_pool(HookPool {
        size: 10,
        patience: seconds(5),
        prepare: Span::millis(0, 0),
        acquire: Span::millis(10, 10),
        release: Span::millis(300, 300),
    });
    service.write_to_all_keys();
    cluster
}

fn disconnect(cluster: &mut SimulatedCluster, names: &[&str], time: u64) {
    for name in names {
        cluster.cut_registry(&broker(name), seconds(time));
        cluster.cut_log(&broker(name), seconds(time));
    }
}

fn servers(cluster: &SimulatedCluster, index: usize) -> Vec<&'static str> {
    let serves = |name: &&str| cluster.is_mine(&broker(name), &bundle(index, 3)).is_some();
    BROKERS.into_iter().filter(serves).collect()
}

#[test]
fn late_owner_flushes_and_keeps_its_bundle() {
    // Only some sessions expire during the shorter outages.
    for (seed, outage) in (0..).zip([7, 8, 9, 30, 60]) {
        let mut cluster = write_back_cluster(seeded(seed));
        SimulatedService::new(&mut cluster).forbid_losses();
        disconnect(&mut cluster, &["a", "b"], outage);
        disconnect(&mut cluster, &["c"], outage + 20);
        cluster.advance(seconds(120)).unwrap();
        let servers = [0, 1, 2].map(|index| servers(&cluster, index));
        assert_eq!(servers, [["a"], ["b"], ["c"]], "seed {seed}");
    }
}

#[test]
fn late_owner_completes_the_flush_of_a_handover() {
    for seed in 0..5 {
        let mut cluster = write_back_cluster(seeded(seed));
        SimulatedService::new(&mut cluster).forbid_losses();
        let waits_for_the_server = HookFault::retries().in_hook(HookKind::Release);
        cluster.break_hooks(
            waits_for_the_server
                .on_broker(broker("c"))
                .lasting(seconds(50)),
        );
        ask(&mut cluster, "c", &bundle(2, 3), transfer("a"));
        cluster.advance(seconds(1)).unwrap();
        assert_eq!(state(&cluster, &bundle(2, 3)), State::Releasing);
        disconnect(&mut cluster, &["a", "b"], 30);
        disconnect(&mut cluster, &["c"], 50);
        cluster.advance(seconds(90)).unwrap();
        assert_eq!(servers(&cluster, 2), ["a"], "seed {seed}");
    }
}

#[test]
fn owner_that_died_in_an_outage_is_replaced_although_outages_recur() {
    let mut cluster = write_back_cluster(seeded(1));
    cluster.crash(&broker("c"));
    for _ in 0..5 {
        disconnect(&mut cluster, &["a", "b"], 6);
        cluster.advance(seconds(15)).unwrap();
    }
    assert_eq!(servers(&cluster, 2).len(), 1);
}

#[test]
fn leader_does_not_wait_for_an_owner_whose_exit_any_broker_has_proved() {
    for witness in ["b", "c"] {
        let mut config = config();
        config.in_flight_limit = seconds(300);
        let mut cluster = write_back_cluster(seeded(1).config(config));
        for name in ["a", witness] {
            SimulatedService::new(&mut cluster).set_host(&broker(name), 0);
        }
        disconnect(&mut cluster, &BROKERS, 30);
        // The sessions that expired in the outage turn fast failover off for a minute.
        cluster.advance(seconds(120)).unwrap();
        cluster.crash(&broker("a"));
        assert!(
            unserved_during(&mut cluster, seconds(60)) < seconds(3),
            "{witness}"
        );
    }
}

#[test]
fn takeover_is_quick_again_once_the_wait_for_late_owners_is_over() {
    let mut cluster = write_back_cluster(seeded(1));
    disconnect(&mut cluster, &BROKERS, 30);
    cluster.advance(seconds(60)).unwrap();
    assert_eq!(servers(&cluster, 0), ["a"]);
    cluster.crash(&broker("a"));
    assert!(unserved_during(&mut cluster, seconds(30)) <= seconds(11));
}

#[test]
fn failed_heartbeat_is_repeated_before_a_long_lease_runs_out() {
    let mut config = config();
    config.session_ttl = seconds(90);
    let mut cluster = own(cluster_with(seeded(1).config(config), &["a"]), &["a"]);
    // The heartbeats at 30 and 60 s fail, and the lease ends before the one at 90 s.
    let elapsed = Duration::from_nanos(cluster.now().nanos()).as_secs();
    disconnect(&mut cluster, &["a"], 62 - elapsed);
    assert_eq!(unserved_during(&mut cluster, seconds(120)), Duration::ZERO);
}

#[test]
fn tasks_that_fail_in_an_outage_stay_on_their_worker_and_restart_promptly() {
    #[derive(Default)]
    struct Database {
        is_down: AtomicBool,
        stopped: Notify,
        connects: AtomicUsize,
    }

    let database = Arc::new(Database::default());
    let mut config = config();
    config.session_ttl = seconds(90);
    let mut builder = seeded(1).config(config);
    for name in BROKERS {
        let database = Arc::clone(&database);
        builder = builder.configured_by(broker(name), move |worker, runtime| {
            let database = Arc::clone(&database);
            worker.run("shop/outbox", 3, runtime, move |_, _| {
                let database = Arc::clone(&database);
                async move {
                    if !database.is_down.load(Ordering::Relaxed) {
                        database.connects.fetch_add(1, Ordering::Relaxed);
                        database.stopped.notified().await;
                    }
                    Err("connection refused".into())
                }
            })
        });
    }
    let mut cluster = builder.build().unwrap();
    cluster.advance(seconds(25)).unwrap();
    let rows = |cluster: &SimulatedCluster| {
        Vec::from_iter(cluster.table().rows().map(|(_, row)| row.clone()))
    };
    let before = rows(&cluster);

    disconnect(&mut cluster, &BROKERS, 25);
    database.is_down.store(true, Ordering::Relaxed);
    database.stopped.notify_waiters();
    cluster.advance(seconds(25)).unwrap();
    database.is_down.store(false, Ordering::Relaxed);
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(database.connects.load(Ordering::Relaxed), 2 * 3);
    cluster.advance(seconds(60)).unwrap();
    assert_eq!(rows(&cluster), before);
}

fn serving_in_doubt(time: Duration) -> SimulatedCluster {
    let mut config = config();
    config.serve_in_doubt = time;
    write_back_cluster(seeded(1).config(config))
}

#[test]
fn broker_serves_in_doubt_for_as_long_as_configured_and_accepts_no_command() {
    let mut cluster = serving_in_doubt(seconds(120));
    disconnect(&mut cluster, &BROKERS, 300);
    assert_eq!(unserved_during(&mut cluster, seconds(120)), Duration::ZERO);
    assert!(!cluster.is_ready(&broker("a")));
    for name in ["a", "b"] {
        let lookup = locate(&mut cluster, name, &bundle(0, 3));
        assert_eq!(outcome(&mut cluster, lookup), "served");
    }
    let moved = change(&mut cluster, "a", &bundle(0, 3), transfer("b"));
    assert_eq!(moved.outcome(), "refused");

    cluster.advance(seconds(15)).unwrap();
    assert!(servers(&cluster, 0).is_empty());
    cluster.quiesce().unwrap();
}

/// The simulator checks that no write is lost that was acknowledged after it was stored.
#[test]
fn isolated_broker_serves_in_doubt_until_it_learns_of_its_successor() {
    let ways_to_learn: [fn(&mut SimulatedCluster); 2] = [
        |cluster| SimulatedService::new(cluster).write_to_all_keys(),
        |cluster| cluster.cut_registry(&broker("c"), Duration::ZERO),
    ];
    for learn in ways_to_learn {
        let mut cluster = serving_in_doubt(Duration::MAX);
        disconnect(&mut cluster, &["c"], 200);
        let has_two_owners = |cluster: &SimulatedCluster| servers(cluster, 2).len() == 2;
        assert!(cluster.advance_until(seconds(120), has_two_owners).unwrap());
        learn(&mut cluster);
        cluster.advance(seconds(30)).unwrap();
        assert!(matches!(servers(&cluster, 2)[..], ["a" | "b"]));
        cluster.quiesce().unwrap();
    }
}
