//! A broker's window limits how many bundles it gets at once after failures. Brokers get bundles as
//! fast as is safe, and all of them agree on each other's windows.

use super::scene::*;
use crate::support::cases::{quick_or_full, selected};
use deedbook::compactor::{Attempt, Config, End, Progress};
use deedbook::ids::{BundleId, KeyRange};
use deedbook::planner::AvoidReason;
use deedbook::protocol::Request;
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};
use deedbook::snapshot::Snapshot;
use deedbook::table::Table;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

fn is_served(cluster: &SimulatedCluster, bundle: &BundleId) -> bool {
    let mut brokers = cluster.running_brokers();
    brokers.any(|broker| cluster.is_mine(broker, bundle).is_some())
}

fn unserved(cluster: &SimulatedCluster) -> BundleId {
    let mut bundles = cluster.table().rows().map(|(bundle, _)| bundle.clone());
    bundles.find(|bundle| !is_served(cluster, bundle)).unwrap()
}

#[test]
fn crash_count_survives_a_snapshot_during_each_attempt() {
    let mut cluster = cluster(&["a"]);
    let bundle = bundle(0, 1);
    create(&mut cluster, 1);
    slow_hooks(&mut cluster, "a", 5_000);
    locate(&mut cluster, "a", &bundle);
    let until_sent_to = |cluster: &mut SimulatedCluster, name: &str| {
        let is_sent = |cluster: &SimulatedCluster| {
            row(cluster, &bundle).record.destination() == Some(&broker(name))
        };
        assert!(
            cluster.advance_until(seconds(60), is_sent).unwrap(),
            "{name}"
        );
    };
    for deaths in 1..=3 {
        until_sent_to(&mut cluster, "a");
        cluster.compact_now().unwrap().unwrap();
        cluster.restart(&broker("a"));
        until_sent_to(
            &mut cluster,
            &format!("deedbook-signals:unassigned-{deaths}"),
        );
    }
}

#[test]
fn rollback_serves_every_bundle_within_a_minute() {
    let lasts = quick_or_full(300, 1_200);
    let mut cluster = owned_by(&["a"], &["a"; 20]);
    cluster.break_hooks(
        HookFault::crashes()
            .in_hook(HookKind::Acquire)
            .lasting(seconds(lasts)),
    );
    cluster.restart(&broker("a"));
    cluster.advance(seconds(lasts + 60)).unwrap();
    assert_eq!(served_by(&cluster, "a"), 20);
}

#[test]
fn drain_has_a_trial_for_each_namespace() {
    let mut cluster = owned_by(&["old", "new"], &["old"; 8]);
    let healthy = BundleId::new("a/healthy".parse().unwrap(), KeyRange::FULL);
    answer(
        &mut cluster,
        "old",
        Request::CreateNamespace {
            namespace: healthy.namespace().clone(),
            cuts: None,
            expected: None,
        },
    );
    change(&mut cluster, "old", &healthy, assign("old"));
    // The healthy namespace is prepared first.
    let slow = HookFault::takes(seconds(1)).in_hook(HookKind::Prepare);
    for fault in [slow, HookFault::hangs().in_hook(HookKind::Acquire)] {
        cluster.break_hooks(fault.for_keys_of(bundle(0, 1)));
    }
    cluster.ask(
        &broker("old"),
        Request::Drain {
            broker: broker("old"),
            expected: None,
        },
    );
    cluster.advance(seconds(30)).unwrap();
    assert_eq!(["old", "new"].map(|name| served_by(&cluster, name)), [7, 1]);
}

#[test]
fn late_broker_avoids_the_same_brokers_with_or_without_a_snapshot() {
    let faults = [
        (
            HookFault::fails().in_hook(HookKind::Prepare),
            AvoidReason::PrepareFails,
            1,
        ),
        (
            HookFault::hangs().in_hook(HookKind::Prepare),
            AvoidReason::PrepareHangs,
            500,
        ),
        (
            HookFault::fails().in_hook(HookKind::Acquire),
            AvoidReason::AcquireFails,
            1,
        ),
        (
            HookFault::hangs().in_hook(HookKind::Acquire),
            AvoidReason::AcquireHangs,
            70,
        ),
    ];
    for (fault, reason, time_to_notice) in faults {
        let mut cluster = owned_by(&["a", "b", "broken"], &["a"; 4]);
        change(&mut cluster, "a", &bundle(3, 4), transfer("b"));
        cluster.break_hooks(fault.on_broker(broker("broken")));
        for index in 0..3 {
            ask(&mut cluster, "a", &bundle(index, 4), transfer("broken"));
        }
        cluster.advance(seconds(time_to_notice)).unwrap();
        for name in ["from-log", "from-snapshot"] {
            cluster.add_broker(&broker(name));
            cluster.advance(seconds(1)).unwrap();
            assert_eq!(
                avoided_by(&cluster, name),
                [("broken".to_owned(), reason, 3)],
                "{name}"
            );
            cluster.compact_now().unwrap().unwrap();
        }
    }
}

/// A new owner confirms its assignment early if `acquire` takes 15 s or more.
#[test]
fn slow_acquire_that_succeeds_is_no_failure() {
    for takes in [14, 15, 40] {
        let mut cluster = owned_by(&["a", "slow"], &["a"; 4]);
        cluster.break_hooks(HookFault::takes(seconds(takes)).in_hook(HookKind::Acquire));
        let tickets =
            [0, 1, 2, 3].map(|index| ask(&mut cluster, "a", &bundle(index, 4), transfer("slow")));
        for ticket in tickets {
            assert_eq!(outcome(&mut cluster, ticket), "done");
        }
        cluster.advance(seconds(1) / 10).unwrap();
        assert_eq!(served_by(&cluster, "slow"), 4);
        assert_eq!(avoided_by(&cluster, "a"), []);
    }
}

#[test]
fn window_of_a_failing_namespace_stays_closed_while_another_one_works() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 24);
    let fault = HookFault::fails().on_broker(broker("b"));
    cluster.break_hooks(fault.for_keys_of(bundle(0, 1)));
    for index in 0..3 {
        change(&mut cluster, "a", &bundle(index, 24), assign("b"));
    }
    let other = BundleId::new("t/other".parse().unwrap(), KeyRange::FULL);
    let namespace = other.namespace().clone();
    answer(
        &mut cluster,
        "a",
        Request::CreateNamespace {
            namespace,
            cuts: None,
            expected: None,
        },
    );
    change(&mut cluster, "a", &other, assign("b"));
    assert_eq!(avoided_by(&cluster, "a"), []);

    for index in 3..24 {
        let lookup = locate(&mut cluster, "a", &bundle(index, 24));
        wait(&mut cluster, lookup);
        assert_eq!(hooks(&cluster, &bundle(index, 24)).len(), 1);
    }
}

#[test]
fn brokers_take_back_their_own_bundles_after_all_sessions_have_ended() {
    let names = ["a", "b", "c"];
    let mut cluster = owned_by(&names, &names.repeat(8));
    for name in names {
        cluster.crash(&broker(name));
    }
    cluster.advance(seconds(30)).unwrap();
    for name in names {
        cluster.restart(&broker(name));
        cluster.advance(seconds(2)).unwrap();
    }
    assert_eq!(names.map(|name| served_by(&cluster, name)), [8; 3]);
}

#[test]
fn request_at_a_follower_does_not_wait_for_a_missing_broker() {
    for is_graceful in [false, true] {
        let mut cluster = stopped_cluster(is_graceful);
        for name in ["a", "b"] {
            cluster.add_broker(&broker(name));
            cluster.advance(seconds(1)).unwrap();
        }
        let bundle = unserved(&cluster);
        let lookup = locate(&mut cluster, "b", &bundle);
        cluster.advance(seconds(1) / 2).unwrap();
        assert!(cluster.outcome(lookup).is_some());
        assert!(is_served(&cluster, &bundle));
    }
}

#[test]
fn death_in_acquire_counts_although_the_session_ends_at_once() {
    let mut cluster = cluster(&["a"]);
    cluster.add_broker(&broker("b"));
    create(&mut cluster, 1);
    slow_hooks(&mut cluster, "b", 5_000);
    ask(&mut cluster, "a", &bundle(0, 1), assign("b"));
    cluster.advance(seconds(1) / 10).unwrap();
    cluster.end_session(&broker("b"));
    cluster.crash(&broker("b"));
    until_owned(&mut cluster, seconds(3), &bundle(0, 1), "a");
    assert!(!lines(&cluster, &["unassigned-1"]).is_empty());
}

#[test]
fn late_broker_places_nothing_on_a_broker_in_a_crash_loop_until_that_is_over() {
    let mut cluster = cluster(&["a"]);
    create(&mut cluster, 40);
    cluster.add_broker(&broker("flaky"));
    for _ in 0..2 {
        cluster.advance(seconds(20)).unwrap();
        cluster.restart(&broker("flaky"));
    }
    cluster.advance(seconds(1)).unwrap();
    cluster.compact_now().unwrap().unwrap();
    cluster.add_broker(&broker("late"));
    cluster.advance(seconds(1)).unwrap();
    let counts = [0..20, 20..40].map(|indexes| {
        for index in indexes {
            locate(&mut cluster, "late", &bundle(index, 40));
        }
        cluster.advance(seconds(330)).unwrap();
        served_by(&cluster, "flaky")
    });
    assert!(matches!(counts, [0, 1..=20]), "{counts:?}");
    assert!(cluster.table().attempts().is_empty());
}

#[test]
fn failing_tasks_close_the_window_of_a_worker_until_one_keeps_running() {
    let is_mended = Arc::new(AtomicBool::new(false));
    let mut builder = seeded(1);
    for name in ["good", "bad-1", "bad-2"] {
        let is_mended = Arc::clone(&is_mended);
        builder = builder.configured_by(broker(name), move |worker, runtime| {
            let is_mended = Arc::clone(&is_mended);
            worker.run("shop/outbox", 24, runtime, move |_, _| {
                let works = name == "good" || is_mended.load(Ordering::SeqCst);
                async move {
                    if works {
                        std::future::pending().await
                    } else {
                        Err("wrong password".into())
                    }
                }
            })
        });
    }
    let mut cluster = builder.build().unwrap();
    // Five failures take 15 s on each bad worker.
    cluster.advance(seconds(80)).unwrap();
    assert_eq!(served_by(&cluster, "good"), 24);
    assert_eq!(avoided_by(&cluster, "good").len(), 2);

    // Acquiring a partition is not enough to open the window.
    is_mended.store(true, Ordering::SeqCst);
    let partition = cluster.table().rows().next().unwrap().0.clone();
    change(&mut cluster, "good", &partition, transfer("bad-1"));
    for (wait, avoided) in [(30, 2), (5, 1)] {
        cluster.advance(seconds(wait)).unwrap();
        assert_eq!(avoided_by(&cluster, "good").len(), avoided);
    }
}

/// Returns a cluster that served 24 of 25 bundles, then ran a faulty version that crashes in every
/// `acquire` for `lasts` seconds, and has just been rolled back.
fn after_bad_release(names: &[&str], lasts: u64) -> SimulatedCluster {
    let mut cluster = cluster(names);
    create(&mut cluster, 25);
    for (index, name) in (0..24).zip(names.iter().cycle()) {
        change(&mut cluster, name, &bundle(index, 25), assign(name));
    }
    cluster.break_hooks(
        HookFault::crashes()
            .in_hook(HookKind::Acquire)
            .lasting(seconds(lasts)),
    );
    for name in names {
        cluster.restart(&broker(name));
    }
    cluster.advance(seconds(lasts)).unwrap();
    for name in names {
        cluster.restart(&broker(name));
    }
    cluster.advance(seconds(1)).unwrap();
    cluster
}

fn time_to_serve(cluster: &mut SimulatedCluster, count: usize) -> u64 {
    let is_done = |_: &u64| {
        cluster.advance(seconds(1)).unwrap();
        NAMES
            .iter()
            .map(|name| served_by(cluster, name))
            .sum::<usize>()
            >= count
    };
    (1..1_000).find(is_done).unwrap_or(u64::MAX)
}

#[test]
fn rollback_is_quick_although_a_client_asks_for_an_unused_bundle() {
    let times = [false, true].map(|asks| {
        let mut cluster = after_bad_release(&["a"], quick_or_full(200, 1_800));
        if asks {
            locate(&mut cluster, "a", &bundle(24, 25));
        }
        time_to_serve(&mut cluster, 24 + usize::from(asks))
    });
    assert!(
        times.iter().all(|time| *time <= 120),
        "without and with: {times:?}"
    );
}

#[test]
fn rollback_of_three_brokers_is_quick_and_spreads_the_bundles() {
    let results: Vec<_> = selected([60, 150, 200, 600])
        .map(|lasts| {
            let mut cluster = after_bad_release(&NAMES, lasts);
            let time = time_to_serve(&mut cluster, 24);
            (time, NAMES.map(|name| served_by(&cluster, name)))
        })
        .collect();
    let is_good = |(time, counts): &(u64, [usize; 3])| {
        *time <= 120 && counts.iter().all(|count| (4..=12).contains(count))
    };
    assert!(results.iter().all(is_good), "{results:?}");
}

#[test]
fn recovery_of_the_store_does_not_pile_up_partitions() {
    let results = [8, 14, 30].map(|outage| {
        let mut builder = seeded(outage);
        for name in NAMES {
            builder = builder.configured_by(broker(name), |worker, runtime| {
                worker.run("shop/outbox", 12, runtime, |_, _| std::future::pending())
            });
        }
        let mut cluster = builder.build().unwrap();
        cluster.advance(seconds(5)).unwrap();
        let partitions = Vec::from_iter(cluster.table().rows().map(|(bundle, _)| bundle.clone()));
        for (partition, name) in partitions.iter().zip(NAMES.iter().cycle()) {
            change(&mut cluster, name, partition, transfer(name));
        }
        for (later, name) in (0..).zip(NAMES) {
            cluster.cut_log(&broker(name), seconds(outage + later));
            cluster.cut_registry(&broker(name), seconds(outage + later));
        }
        cluster.advance(seconds(outage + 30)).unwrap();
        (outage, NAMES.map(|name| served_by(&cluster, name)))
    });
    assert!(
        results.iter().all(|(_, counts)| !counts.contains(&12)),
        "{results:?}"
    );
}

/// The test runs an `Attempt` directly, as `deedbook log compact` and programs for 0.3.0 do.
#[test]
fn compactor_keeps_the_attempts_in_a_format_that_release_0_3_reads() {
    let mut cluster = owned_by(&["a", "b"], &["a"; 4]);
    cluster.break_hooks(HookFault::fails().on_broker(broker("b")));
    for index in 0..4 {
        change(&mut cluster, "a", &bundle(index, 4), transfer("b"));
    }
    // With a block for each row, the attempts are spread over several.
    let mut config = Config::default();
    config.block_bytes = 1;
    let (epoch, _) = cluster.members().leader_holder().unwrap();
    let mut attempt = Attempt::new(cluster.log().clone(), epoch, End::CaughtUp, config);
    while !matches!(attempt.step(Duration::ZERO).unwrap(), Progress::Done(_)) {}
    let mut snapshot = cluster.log().snapshot().unwrap().unwrap();
    assert_eq!(snapshot.next_block().unwrap().unwrap()[8], 2);

    let snapshot = Snapshot::open(cluster.log().snapshot().unwrap().unwrap()).unwrap();
    let loaded = Table::load(snapshot).unwrap();
    assert!(!loaded.attempts().is_empty());
    assert_eq!(loaded.attempts(), cluster.table().attempts());
}

/// The tasks fail only after a timeout, as when a firewall drops the worker's connection attempts.
#[test]
fn worker_whose_tasks_fail_slowly_loses_its_partitions_and_stays_avoided() {
    let timeouts = Arc::new(tokio::sync::Notify::new());
    let of_worker = Arc::clone(&timeouts);
    let builder = seeded(1)
        .configured_by(broker("good"), |worker, runtime| {
            worker.run("shop/outbox", 3, runtime, |_, _| std::future::pending())
        })
        .configured_by(broker("bad"), move |worker, runtime| {
            let timeouts = Arc::clone(&of_worker);
            worker.run("shop/outbox", 3, runtime, move |_, _| {
                let timeouts = Arc::clone(&timeouts);
                async move {
                    timeouts.notified().await;
                    Err("connection timed out".into())
                }
            })
        });
    let mut cluster = builder.build().unwrap();
    cluster.advance(seconds(5)).unwrap();
    let partitions = Vec::from_iter(cluster.table().rows().map(|(bundle, _)| bundle.clone()));

    // The second time stands for a probe, which must not pass for a success before it fails.
    for sent in [&partitions[..], &partitions[..1]] {
        for partition in sent {
            change(&mut cluster, "good", partition, transfer("bad"));
        }
        cluster.advance(seconds(1)).unwrap();
        assert_eq!(served_by(&cluster, "bad"), sent.len());
        for _ in 0..6 {
            cluster.advance(seconds(60)).unwrap();
            timeouts.notify_waiters();
        }
        assert_eq!(served_by(&cluster, "good"), 3);
        assert_eq!(avoided_by(&cluster, "good").len(), 1);
    }
}

#[test]
fn follower_does_not_repeat_its_request_while_the_leader_is_slow() {
    let mut cluster = stopped_cluster(false);
    for name in ["a", "b"] {
        cluster.add_broker(&broker(name));
        cluster.advance(seconds(1)).unwrap();
    }
    let requested = unserved(&cluster);
    cluster.pause(&broker("a"), seconds(3));
    let before = cluster.end().get();
    locate(&mut cluster, "b", &requested);
    cluster.advance(seconds(2)).unwrap();
    let entries = cluster.end().get() - before;
    assert!((1..=3).contains(&entries), "{entries}");
}

/// The last broker to die held all bundles, as when one broker after the other runs out of memory.
#[test]
fn restart_after_a_cascade_of_crashes_spreads_the_bundles() {
    let mut cluster = owned_by(&NAMES, &NAMES.repeat(8));
    for name in NAMES {
        cluster.crash(&broker(name));
        cluster.advance(seconds(20)).unwrap();
    }
    let successors = ["x", "y", "z"];
    for name in successors {
        cluster.add_broker(&broker(name));
        cluster.advance(seconds(2)).unwrap();
    }
    cluster.advance(seconds(2)).unwrap();
    let counts = successors.map(|name| served_by(&cluster, name));
    assert_eq!(counts.iter().sum::<usize>(), 24, "{counts:?}");
    // The simulator places at random.
    assert!(
        counts.iter().all(|count| (1..=16).contains(count)),
        "{counts:?}"
    );
}

#[test]
fn renamed_broker_waits_only_briefly_for_brokers_that_have_closed() {
    let mut cluster = stopped_cluster(true);
    cluster.add_broker(&broker("renamed"));
    cluster.advance(seconds(7)).unwrap();
    assert_eq!(served_by(&cluster, "renamed"), 60);
}

#[test]
fn takeover_does_not_wait_after_the_leader_alone_has_lost_the_registry() {
    let mut cluster = owned_by(&NAMES, &NAMES.repeat(8));
    let leader = leader(&cluster).unwrap();
    let follower = NAMES.into_iter().find(|name| *name != leader).unwrap();
    cluster.advance(seconds(60)).unwrap();
    cluster.crash(&broker(follower));
    cluster.advance(seconds(7)).unwrap();
    cluster.cut_registry(&broker(&leader), seconds(4));
    cluster.advance(seconds(4)).unwrap();
    assert!(time_to_serve(&mut cluster, 24) <= 4);
}

#[test]
fn idle_workers_do_not_stand_in_for_missing_brokers() {
    let workers = ["x", "y", "z"];
    let mut builder = seeded(1);
    for name in workers {
        builder = builder.configured_by(broker(name), |worker, runtime| {
            worker.run("shop/outbox", 1, runtime, |_, _| std::future::pending())
        });
    }
    let mut cluster = own(cluster_with(builder, &NAMES), &NAMES.repeat(8));
    cluster.advance(seconds(5)).unwrap();
    for name in NAMES.into_iter().chain(workers) {
        cluster.crash(&broker(name));
    }
    cluster.advance(seconds(30)).unwrap();

    for name in workers.into_iter().chain(["a"]) {
        cluster.restart(&broker(name));
    }
    cluster.advance(seconds(3)).unwrap();
    assert_eq!(served_by(&cluster, "a"), 8);
    cluster.advance(seconds(15)).unwrap();
    assert_eq!(served_by(&cluster, "a"), 24);
}
