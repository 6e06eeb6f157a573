//! A broker that falls behind the log, and catches up or continues from a snapshot.

use crate::setup::{LIMIT, manual_cluster, name, start, wait_until_leader, whole};
use deedbook::clock::ManualClock;
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::Position;
use deedbook::log::EventLog;
use deedbook::{Channel, Cluster, Cuts};
use deedbook_test_support::fixtures::faulty_log::{Faults, FaultyLog, TailResult, intercept_reads};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The same cluster, for a broker that reads nothing while the test holds `gate`.
pub(crate) fn gated(cluster: &Cluster, clock: Arc<ManualClock>, gate: &Arc<Mutex<()>>) -> Cluster {
    let log = FaultyLog::new(Arc::clone(cluster.log()), Gate(Arc::clone(gate)));
    Cluster::on(log, Arc::clone(cluster.registry()), clock)
}

/// Replaces the whole log with a snapshot.
pub(crate) fn compact(cluster: &Cluster, leader: &Channel) {
    let log = Arc::clone(cluster.log());
    let epoch = leader.status().epoch.unwrap();
    Attempt::new(log, epoch, End::CaughtUp, Config::default())
        .run()
        .unwrap();
}

/// Nothing is read while the test holds the lock.
#[derive(Debug)]
struct Gate(Arc<Mutex<()>>);

impl Faults for Gate {
    fn tail(&self, log: &dyn EventLog, from: Position) -> TailResult {
        let gate = Arc::clone(&self.0);
        Ok(intercept_reads(log.tail(from)?, move |tail, timeout| {
            let _open = gate.lock();
            tail.next(timeout.min(Duration::from_millis(1)))
        }))
    }
}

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
