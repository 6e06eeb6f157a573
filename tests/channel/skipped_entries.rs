//! A command whose entry is compacted before its broker has read it.

use crate::setup::*;
use deedbook::clock::Tick;
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::{
    Append, AppendResult, EventLog, Limits, ReadError, SnapshotError, SnapshotSink, SnapshotSource,
    Tail, TailItem, TrimError,
};
use deedbook::pending::Pending;
use deedbook::{BundleId, Channel, Cluster, KeyRange};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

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

#[test]
fn ensure_namespace_succeeds_if_a_snapshot_skips_its_entry() {
    let ((cluster, clock), gate) = (manual_cluster(), Arc::default());
    let leader = start(Channel::join(cluster.clone(), name("leader")));
    until(|| leader.status().epoch.is_some());
    let log = Arc::new(Gated(Arc::clone(cluster.log()), Arc::clone(&gate)));
    let lagging = Cluster::on(log, Arc::clone(cluster.registry()), clock);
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
    let (log, epoch) = (Arc::clone(cluster.log()), leader.status().epoch.unwrap());
    Attempt::new(log, epoch, End::CaughtUp, Config::default())
        .run()
        .unwrap();
    assert!(ensured.get().is_none());
    drop(closed);
    ensured.wait_for(LIMIT).unwrap().unwrap().unwrap();
}
