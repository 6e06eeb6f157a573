//! A broker that never reads the record of its session confirms an assignment before it calls
//! `acquire`. So the log shows an owner whose hook may still be running, or may fail.

use super::scene::*;
use deedbook::planner::Allowed;
use deedbook::protocol::{Action, Request};
use deedbook::sim::{HookFault, HookKind, HookPlan, SimulatedCluster, Span};

/// Adds brokers, and compacts the records of their sessions away before they can read them.
fn join_during_a_compaction(cluster: &mut SimulatedCluster, names: &[&str]) {
    for name in names {
        cluster.add_broker(&broker(name));
        cluster.cut_log(&broker(name), seconds(2));
    }
    cluster.advance(seconds(1)).unwrap();
    cluster.compact_now().unwrap().unwrap();
    cluster.advance(seconds(9)).unwrap();
}

#[test]
fn command_at_the_new_owner_waits_for_its_acquire() {
    let mut cluster = cluster(&["a"]);
    create(&mut cluster, 1);
    join_during_a_compaction(&mut cluster, &["b"]);
    slow_hooks(&mut cluster, "b", 5_000);
    let bundle = bundle(0, 1);

    let assigned = ask(&mut cluster, "b", &bundle, assign("b"));
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(owner(&cluster, &bundle).as_deref(), Some("b"));
    assert!(cluster.outcome(assigned).is_none());

    assert_eq!(outcome(&mut cluster, assigned), "done");
    assert!(cluster.is_mine(&broker("b"), &bundle).is_some());
}

#[test]
fn drained_broker_opens_a_bundle_that_fails_elsewhere() {
    let mut cluster = cluster(&["broken"]);
    create(&mut cluster, 1);
    join_during_a_compaction(&mut cluster, &["drained"]);
    let drain = Request::Drain {
        broker: broker("drained"),
        expected: None,
    };
    answer(&mut cluster, "drained", drain);
    let fault = HookFault::fails().in_hook(HookKind::Acquire);
    cluster.break_hooks(fault.on_broker(broker("broken")));
    let bundle = bundle(0, 1);

    locate(&mut cluster, "broken", &bundle);
    let is_served =
        |cluster: &SimulatedCluster| cluster.is_mine(&broker("drained"), &bundle).is_some();
    assert!(cluster.advance_until(seconds(60), is_served).unwrap());
    assert_eq!(hooks(&cluster, &bundle).len(), 2, "each is tried once");
}

/// Each failure comes so long after its confirmation that the bundle seems to have been served.
#[test]
fn bundle_does_not_alternate_between_brokers_whose_acquire_fails_slowly() {
    let mut config = config();
    let allowed = Allowed {
        primary: ["p", "q"].map(broker).into(),
        secondary: [broker("s")].into(),
        primaries_min: 1,
    };
    config.constraints.allowed.insert(namespace(), allowed);
    let mut cluster = cluster_with(seeded(1).config(config), &["s"]);
    create(&mut cluster, 1);
    join_during_a_compaction(&mut cluster, &["p", "q"]);
    for name in ["p", "q"] {
        let fails_slowly = HookPlan {
            takes: Span::millis(55_000, 55_000),
            failing_per_mille: 1_000,
        };
        cluster.set_hooks(&broker(name), fails_slowly);
    }
    let bundle = bundle(0, 1);

    ask(
        &mut cluster,
        "s",
        &bundle,
        Action::Assign { destination: None },
    );
    until_owned(&mut cluster, seconds(150), &bundle, "s");
    assert_eq!(hooks(&cluster, &bundle).len(), 3, "each is tried once");
}
