//! A drained broker serves what the application's placement gives to no other broker.

use super::setup::{LIMIT, advance_until, manual_cluster, name, start, until, whole};
use deedbook::planner::Placement;
use deedbook::{BrokerId, BundleId, Channel};

#[derive(Debug)]
struct OnlyGpus;

impl Placement for OnlyGpus {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let mut candidates = candidates.iter();
        candidates
            .find(|it| it.as_str().starts_with("gpu"))
            .cloned()
    }
}

#[test]
fn drained_broker_takes_a_bundle_that_returns_after_it_was_declined() {
    let (cluster, clock) = manual_cluster();
    let join = |broker| start(Channel::join(cluster.clone(), name(broker)).placement(OnlyGpus));
    let [plain, drained, owner] = ["plain", "gpu-1", "gpu-2"].map(join);
    drained.drain(&name("gpu-1")).wait_result().unwrap();
    // That signal tells the others that it is a last resort.
    until(|| owner.read(|table| table.signals().next().is_some()));
    let bundle = whole();
    let created = owner.ensure_namespace(bundle.namespace(), None);
    created.wait_result().unwrap();
    owner
        .on(&bundle)
        .assign(name("gpu-2"))
        .wait_result()
        .unwrap();

    assert!(owner.close(LIMIT).wait_for(LIMIT).is_some());
    // If the bundle returns only after its owner has left, the leader's next round reassigns it.
    advance_until(&clock, &[&plain, &drained], || {
        drained.owned().contains(&bundle)
    });
}
