//! A file log that this process only reads.

use super::directory::{self, Listing};
use super::open_error::OpenError;
use super::recovery;
use super::snapshot::{OnDamagedSnapshot, SnapshotReader};
use super::tail::DirectoryTail;
use crate::clock::Clock;
use crate::ids::{Epoch, LogId, Position};
use crate::log::{
    Append, AppendRefused, AppendResult, EventLog, Limits, ReadError, SnapshotError, SnapshotSink,
    SnapshotSource, Tail, TrimError,
};
use crate::pending::{self, Pending};
use crate::storage::Storage;
use std::sync::Arc;

/// A read-only handle to a file log. Another process may write to the log concurrently. Clones are
/// handles to the same log.
#[derive(Clone, Debug)]
pub struct ReadOnlyFileLog {
    storage: Arc<dyn Storage>,
    clock: Arc<dyn Clock>,
    id: LogId,
    snapshots: OnDamagedSnapshot,
    /// Snapshots with a higher horizon are ignored.
    horizon_max: Option<Position>,
}

impl ReadOnlyFileLog {
    pub(super) fn open(
        storage: Arc<dyn Storage>,
        clock: Arc<dyn Clock>,
        snapshots: OnDamagedSnapshot,
    ) -> Result<Self, OpenError> {
        let chain = directory::read_with_retry(&*storage, |listing| {
            recovery::require_chain(&*storage, listing)
        })?;
        Ok(Self {
            storage,
            clock,
            id: chain.log,
            snapshots,
            horizon_max: None,
        })
    }

    /// Returns a view of the log without the snapshots above this horizon, which shows the state
    /// before them.
    #[must_use]
    pub fn with_snapshots_up_to(&self, horizon: Position) -> Self {
        Self {
            horizon_max: Some(horizon),
            ..self.clone()
        }
    }

    fn open_snapshot(&self, listing: &Listing) -> Result<Option<SnapshotReader>, SnapshotError> {
        let is_visible = |horizon: &&Position| self.horizon_max.is_none_or(|max| **horizon <= max);
        for &horizon in listing.snapshots.iter().rev().filter(is_visible) {
            let open = || SnapshotReader::open(&*self.storage, horizon, Some(self.id));
            if self.snapshots == OnDamagedSnapshot::Fail {
                return open().map(Some);
            }
            match open().and_then(|mut reader| reader.verify()) {
                Ok(()) => return open().map(Some),
                Err(SnapshotError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

impl EventLog for ReadOnlyFileLog {
    fn id(&self) -> LogId {
        self.id
    }

    fn limits(&self) -> Limits {
        Limits::EMBEDDED
    }

    /// Always refuses with [`AppendRefused::ReadOnly`].
    fn append(&self, _: Append) -> Pending<AppendResult> {
        pending::ready(Err(AppendRefused::ReadOnly.into()))
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        let storage = self.storage.clone();
        let clock = self.clock.clone();
        Ok(Box::new(DirectoryTail::new(storage, clock, self.id, from)?))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        let newest =
            directory::read_with_retry(&*self.storage, |listing| self.open_snapshot(listing))?;
        Ok(newest.map(|reader| Box::new(reader) as Box<dyn SnapshotSource>))
    }

    /// Always refuses with [`SnapshotError::ReadOnly`].
    fn put_snapshot(&self, _: Position, _: Epoch) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        Err(SnapshotError::ReadOnly)
    }

    /// Always refuses with [`TrimError::ReadOnly`].
    fn trim(&self, _: Position) -> Result<(), TrimError> {
        Err(TrimError::ReadOnly)
    }
}
