//! A disk that fails, and the log on it. The log, the registry and all brokers share one process on
//! one machine, as embedded brokers do, and end together.
//!
//! | fault | why it is survivable |
//! | --- | --- |
//! | the process ends | everything written is still there, synced or not; the lock of the next process proves that no other process serves a bundle |
//! | the power fails, between any two operations of the disk, and any part of what was not synced is lost | an append is acknowledged only after its sync |
//! | a sync fails | the log takes no more appends until a new process has read what the disk holds |
//! | the disk is full | a refused append was not written, and is tried again |
//!
//! [`MemoryStorage`] defines what survives a crash.

use crate::clock::{Clock, Tick};
use crate::ids::{Epoch, LogId, Position};
use crate::log::file::{FileLog, FileLogBuilder, OpenError, SEGMENT_BYTES_MIN};
use crate::log::{
    Append, AppendResult, EventLog, Limits, Member, MemberLog, ReadError, SnapshotError,
    SnapshotSink, SnapshotSource, Tail, TrimError,
};
use crate::pending::Pending;
use crate::storage::MemoryStorage;
use crate::sync::Mutex;
use std::sync::Arc;

/// A handle to the file log on the simulated disk, which stays valid when a restart reopens the
/// log.
#[derive(Debug)]
pub(in crate::sim) struct DiskLog {
    /// Guards the open log, which is replaced after a simulated restart. No other lock is taken
    /// while this one is held.
    open: Mutex<FileLog>,
}

/// A simulated disk that stores the log, and that can fill up, fail a sync or lose power.
#[derive(Debug)]
pub(in crate::sim) struct FaultyDisk {
    pub(in crate::sim) storage: MemoryStorage,
    log: Arc<DiskLog>,
    pub(in crate::sim) clock: Arc<dyn Clock>,
    id: LogId,
    /// Until when the disk has a fault.
    pub(in crate::sim) faulty_until: Tick,
}

impl DiskLog {
    fn current(&self) -> FileLog {
        self.open.lock().clone()
    }

    /// Performs the log's queued writes on the calling thread, and returns `pending`. The log has
    /// no threads of its own, so that runs are reproducible.
    fn drive_to_completion(log: &FileLog, pending: Pending<AppendResult>) -> Pending<AppendResult> {
        while log.drive() {}
        pending
    }
}

// `is_on_server` and `prepare_snapshot` need no forwarding. A log in files is not on a server, and
// with this disk's fixed segment size, it never ends a segment for a snapshot.
impl EventLog for DiskLog {
    fn id(&self) -> LogId {
        self.current().id()
    }

    fn limits(&self) -> Limits {
        self.current().limits()
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        let log = self.current();
        let pending = log.append(append);
        Self::drive_to_completion(&log, pending)
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        self.current().tail(from)
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        self.current().snapshot()
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        self.current().put_snapshot(horizon, epoch)
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        self.current().trim(horizon)
    }
}

impl MemberLog for DiskLog {
    fn append_member(&self, member: Member) -> Pending<AppendResult> {
        let log = self.current();
        let pending = log.append_member(member);
        Self::drive_to_completion(&log, pending)
    }
}

impl FaultyDisk {
    /// Creates an empty disk, and opens a new log on it.
    pub(in crate::sim) fn new(id: LogId, clock: Arc<dyn Clock>) -> Result<Self, OpenError> {
        let storage = MemoryStorage::new();
        let log = Self::builder(&storage, id, &clock).open()?;
        let log = DiskLog {
            open: Mutex::new(log),
        };
        Ok(Self {
            storage,
            log: Arc::new(log),
            clock,
            id,
            faulty_until: Tick::ZERO,
        })
    }

    pub(in crate::sim) fn log(&self) -> Arc<dyn MemberLog> {
        self.log.clone()
    }

    /// Returns the position after the last entry of the log.
    pub(in crate::sim) fn end(&self) -> Position {
        self.log.current().end()
    }

    fn builder(storage: &MemoryStorage, id: LogId, clock: &Arc<dyn Clock>) -> FileLogBuilder {
        FileLogBuilder::on(Arc::new(storage.clone()))
            .segment_bytes(SEGMENT_BYTES_MIN)
            .new_log(id)
            .clock(clock.clone())
            .without_threads()
    }

    /// Clears the disk's faults and reopens the log, as a restarted process would.
    pub(in crate::sim) fn open(&mut self) -> Result<(), OpenError> {
        self.storage.set_capacity(None);
        self.faulty_until = Tick::ZERO;
        let log = Self::builder(&self.storage, self.id, &self.clock).open()?;
        let old = std::mem::replace(&mut *self.log.open.lock(), log);
        drop(old);
        Ok(())
    }
}
