//! After restarts, rollbacks and during drains, brokers get bundles as fast as is safe.

use super::scene::*;
use deedbook::ids::{BundleId, KeyRange};
use deedbook::protocol::Request;
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};

fn served_by(cluster: &SimulatedCluster, name: &str) -> usize {
    cluster
        .table()
        .rows()
        .filter_map(|(bundle, _)| cluster.is_mine(&broker(name), bundle))
        .count()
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
    let mut cluster = owned_by(&["a"], &["a"; 20]);
    cluster.break_hooks(
        HookFault::crashes()
            .in_hook(HookKind::Acquire)
            .lasting(seconds(1_200)),
    );
    cluster.restart(&broker("a"));
    cluster.advance(seconds(1_200 + 60)).unwrap();
    assert_eq!(served_by(&cluster, "a"), 20);
}

#[test]
fn first_broker_of_a_restart_takes_only_what_clients_ask_for() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"].repeat(20));
    for name in ["a", "b"] {
        cluster.close(&broker(name), seconds(10));
        cluster.advance(seconds(10)).unwrap();
    }
    cluster.add_broker(&broker("a"));
    assert!(
        cluster
            .advance_until(seconds(1), |cluster| cluster.is_ready(&broker("a")))
            .unwrap()
    );
    locate(&mut cluster, "a", &bundle(0, 40));
    cluster.advance(seconds(1) / 2).unwrap();
    assert_eq!(served_by(&cluster, "a"), 1);

    cluster.add_broker(&broker("b"));
    cluster.advance(seconds(1)).unwrap();
    let [a, b] = ["a", "b"].map(|name| served_by(&cluster, name));
    assert!(a + b == 40 && a.min(b) >= 10, "{a}, {b}");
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
