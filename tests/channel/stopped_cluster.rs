//! An operator takes a bundle out of service while no broker runs.

use crate::setup::*;
use deedbook::clock::ManualClock;
use deedbook::protocol::Refused;
use deedbook::state::Record;
use deedbook::{BrokerId, BundleId, Channel, Cluster, Completion, Fence, OwnershipHandler};
use std::sync::{Arc, mpsc};

/// Reports each call of `acquire`.
struct Acquires(mpsc::Sender<()>);

impl OwnershipHandler for Acquires {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        let _ = self.0.send(());
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

/// A cluster whose only broker, `a`, has served the bundle and is gone.
fn stopped_cluster(crashes: bool) -> (Cluster, Arc<ManualClock>) {
    let (cluster, clock) = manual_cluster_with(LIMIT);
    let a = start(Channel::join(cluster.clone(), name("a")));
    a.place(&whole()).wait_result().unwrap();
    until(|| a.read(|table| table.facts().rules_version) == 2);
    if !crashes {
        a.close(LIMIT).wait().unwrap();
    }
    (cluster, clock)
}

fn check_next_broker_obeys(suspends: bool) {
    for (crashes, next) in [(false, "a"), (true, "a"), (true, "b")] {
        let (cluster, clock) = stopped_cluster(crashes);
        let guest = start(Channel::guest(cluster.clone(), name("operator")));
        let command = guest.on(&whole()).within(100 * LIMIT);
        let result = if suspends {
            command.suspend()
        } else {
            command.force_unload()
        };
        advance_until(&clock, &[&guest], || result.get().is_some());
        result.wait_result().unwrap();
        assert_eq!(cluster.registry().members().unwrap().leader(), None);
        guest.close(LIMIT).wait().unwrap();

        let (sender, acquires) = mpsc::channel();
        let broker = start(Channel::join(cluster, name(next)).handler(Acquires(sender)));
        let is_carried_out = || broker.read(|table| table.attempts().is_empty());
        advance_until(&clock, &[&broker], is_carried_out);
        if suspends {
            let refused = Refused::Suspended { bundle: whole() };
            assert_eq!(broker.place(&whole()).wait_result(), Err(refused.into()));
        } else {
            assert_eq!(broker.row(&whole()).unwrap().record, Record::Free);
        }
        assert_eq!(acquires.try_iter().count(), 0);
    }
}

#[test]
fn bundle_is_suspended_while_no_broker_runs() {
    check_next_broker_obeys(true);
}

#[test]
fn bundle_is_unloaded_while_no_broker_runs() {
    check_next_broker_obeys(false);
}

#[test]
fn resume_withdraws_a_suspension_that_no_broker_has_seen() {
    let (cluster, clock) = stopped_cluster(false);
    let guest = start(Channel::guest(cluster.clone(), name("operator")));
    let suspended = guest.on(&whole()).within(100 * LIMIT).suspend();
    advance_until(&clock, &[&guest], || suspended.get().is_some());
    suspended.wait_result().unwrap();

    let _resuming = guest.on(&whole()).resume();
    until(|| guest.read(|table| table.attempts().is_empty()));
    guest.close(LIMIT).wait().unwrap();

    let a = start(Channel::join(cluster, name("a")));
    advance_until(&clock, &[&a], || a.served().len() == 1);
}
