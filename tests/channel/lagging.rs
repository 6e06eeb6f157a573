//! A broker that falls behind the log, and catches up or continues from a snapshot.

use crate::gated_log::gated;
use crate::setup::{LIMIT, manual_cluster, name, start, wait_until_leader, whole};
use deedbook::{Channel, Cuts};
use std::sync::Arc;

/// The recipe of docs/embedding.md for successive commands through different brokers.
#[test]
fn refresh_lets_a_lagging_broker_take_the_next_command() {
    let ((cluster, clock), gate) = (manual_cluster(), Arc::default());
    let owner = start(Channel::join(cluster.clone(), name("a")));
    wait_until_leader(&owner);
    let lagging = start(Channel::guest(gated(&cluster, clock, &gate), name("b")));
    let split = || {
        lagging
            .split(&whole(), Cuts::bundles(2).unwrap())
            .wait_result()
    };

    let closed = gate.lock();
    let completed = owner.place(&whole()).wait_result().unwrap();
    let refused = split().unwrap_err().to_string();
    assert_eq!(refused, format!("nothing was written: {} is Free", whole()));
    let refreshed = lagging.refresh(completed.position);
    assert!(refreshed.get().is_none());

    drop(closed);
    refreshed.wait_for(LIMIT).unwrap().unwrap();
    split().unwrap();
}
