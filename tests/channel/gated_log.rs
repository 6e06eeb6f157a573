//! Lets a test keep one broker behind the log, and compact the entries that it has not read.

use deedbook::clock::ManualClock;
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::Position;
use deedbook::log::EventLog;
use deedbook::{Channel, Cluster};
use deedbook_test_support::fixtures::faulty_log::{Faults, FaultyLog, TailResult, intercept_reads};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Wraps `cluster` for a broker that cannot read the log while the test holds `gate`.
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

/// Blocks reads of the log while the test holds the lock.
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
