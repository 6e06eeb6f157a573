//! A leader writes only snapshots that all members can read.

use crate::setup::*;
use deedbook::channel::{AsyncHandler, HookError};
use deedbook::compactor::Policy;
use deedbook::registry::Registration;
use deedbook::{BundleId, Channel, Fence};
use std::time::Duration;

struct CannotOpen;

impl AsyncHandler for CannotOpen {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Err("wrong password".into())
    }
}

#[test]
fn snapshots_have_failed_attempts_only_without_older_and_pinned_members() {
    let (cluster, clock) = manual_cluster();
    let mut policy = Policy::default();
    policy.entries_max = 1;
    policy.interval_min = Duration::from_millis(100);
    let join = |broker| Channel::join(cluster.clone(), name(broker)).compaction(policy.clone());
    let leader = start(join("a"));
    let _broken = start(join("b").async_handler(CannotOpen, run_now));
    until(|| leader.status().rules_version == 2);

    // Release 0.3.0 announces protocol version 2, and nothing about snapshots.
    let registration = Registration::knowing(2).as_guest();
    let older = cluster
        .registry()
        .register_with(&name("older"), registration)
        .unwrap();
    until(|| leader.members().is_alive(older));
    assert!(leader.on(&whole()).assign(name("b")).wait_result().is_err());

    // Waits until the failed bundle is back, and for a snapshot that covers that.
    let next_format = || {
        let served = here(&leader, 0).fence();
        let format = || {
            let mut snapshot = cluster.log().snapshot().ok()??;
            let head = snapshot.next_block().ok()??;
            (snapshot.horizon().get() > served.get()).then(|| head[8])
        };
        advance_until(&clock, &[&leader], || format().is_some());
        format().unwrap()
    };
    assert_eq!(next_format(), 2);

    let pinned = start(join("pinned").rules(2).serves([]));
    cluster.registry().leave(older).unwrap();
    until(|| !leader.members().is_alive(older));
    assert!(leader.transfer(&whole(), &name("b")).wait_result().is_err());
    assert_eq!(next_format(), 2);

    pinned.close(LIMIT).wait().unwrap();
    until(|| leader.members().session_of(&name("pinned")).is_none());
    assert!(leader.transfer(&whole(), &name("b")).wait_result().is_err());
    if next_format() == 2 {
        // That compaction began before the member left, and has lost the failure.
        assert!(leader.transfer(&whole(), &name("b")).wait_result().is_err());
        assert_eq!(next_format(), 3);
    }
}
