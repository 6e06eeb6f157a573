//! A broker that falls behind the log, and continues from a snapshot.

use deedbook::clock::{ManualClock, Tick};
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::{
    Append, AppendResult, EventLog, Limits, ReadError, SnapshotError, SnapshotSink, SnapshotSource,
    Tail, TailItem, TrimError,
};
use deedbook::pending::Pending;
use deedbook::{Channel, Cluster};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The same cluster, for a broker that reads nothing while the test holds `gate`.
pub(crate) fn gated(cluster: &Cluster, clock: Arc<ManualClock>, gate: &Arc<Mutex<()>>) -> Cluster {
    let log = Arc::new(Gated(Arc::clone(cluster.log()), Arc::clone(gate)));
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

/// A log or its tail. Nothing is read while the test holds the lock.
#[derive(Debug)]
struct Gated<T>(T, Arc<Mutex<()>>);

impl EventLog for Gated<Arc<dyn EventLog>> {
    fn id(&self) -> LogId {
        self.0.id()
    }

    fn limits(&self) -> Limits {
        self.0.limits()
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        self.0.append(append)
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        Ok(Box::new(Gated(self.0.tail(from)?, Arc::clone(&self.1))))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        self.0.snapshot()
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        self.0.put_snapshot(horizon, epoch)
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        self.0.trim(horizon)
    }
}

impl Tail for Gated<Box<dyn Tail>> {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        let _open = self.1.lock();
        self.0.poll()
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        let _open = self.1.lock();
        self.0.next(limit.min(Duration::from_millis(1)))
    }

    fn live_at(&self) -> Tick {
        self.0.live_at()
    }
}
