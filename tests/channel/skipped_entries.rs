//! A command whose entry is compacted before its broker has read it.

use crate::gated_log::{compact, gated};
use crate::setup::*;
use deedbook::{BundleId, Channel, KeyRange};
use std::sync::Arc;

#[test]
fn ensure_namespace_succeeds_if_a_snapshot_skips_its_entry() {
    let ((cluster, clock), gate) = (manual_cluster(), Arc::default());
    let leader = start(Channel::join(cluster.clone(), name("leader")));
    until(|| leader.status().epoch.is_some());
    let lagging = gated(&cluster, clock, &gate);
    let lagging = start(Channel::guest(lagging, name("lagging")));

    let closed = gate.lock();
    let bundle = BundleId::new("acme/new".parse().unwrap(), KeyRange::FULL);
    let ensured = lagging.ensure_namespace(bundle.namespace(), None);
    leader
        .wait_until(&bundle, |row| row.is_some())
        .wait()
        .unwrap();
    // The snapshot then has no row that shows who created the namespace.
    leader.place(&bundle).wait_result().unwrap();
    compact(&cluster, &leader);
    assert!(ensured.get().is_none());
    drop(closed);
    ensured.wait_for(LIMIT).unwrap().unwrap().unwrap();
}
