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
    choice: SnapshotChoice,
}

/// Which snapshot a reader gets.
#[derive(Clone, Copy, Debug)]
enum SnapshotChoice {
    Newest,
    /// The newest snapshot whose horizon is not above this position.
    UpTo(Position),
    /// The oldest snapshot after which no entry is missing, or none if the log was never trimmed.
    Oldest,
}

/// Returns a view of the log whose readers see as much history as it retains. The snapshot is
/// chosen anew for each request, so a reader can continue after a trim has overtaken it.
#[must_use]
pub fn with_retained_history(log: ReadOnlyFileLog) -> ReadOnlyFileLog {
    ReadOnlyFileLog {
        choice: SnapshotChoice::Oldest,
        ..log
    }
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
            choice: SnapshotChoice::Newest,
        })
    }

    /// Returns a view of the log without the snapshots above this horizon, which shows the state
    /// before them. If the writer trims beyond the horizon, readers of the view fail as if entries
    /// were lost.
    #[must_use]
    pub fn with_snapshots_up_to(&self, horizon: Position) -> Self {
        Self {
            choice: SnapshotChoice::UpTo(horizon),
            ..self.clone()
        }
    }

    /// The horizons of the snapshots that a reader may get, the best first.
    fn candidates(&self, listing: &Listing) -> Vec<Position> {
        let horizons = listing.snapshots.iter().copied();
        match self.choice {
            SnapshotChoice::Newest => horizons.rev().collect(),
            SnapshotChoice::UpTo(max) => horizons.rev().filter(|&at| at <= max).collect(),
            SnapshotChoice::Oldest => {
                // An interrupted trim may have left segments before a gap, which the chain omits.
                // If a segment is damaged, the reader of its entries reports that.
                let segments = match recovery::chain(&*self.storage, listing, Some(self.id)) {
                    Ok(Some(chain)) => chain.segments,
                    _ => listing.segments.clone(),
                };
                let first = segments.first().copied().unwrap_or_default();
                let is_trimmed = first > Position::ZERO.next();
                horizons.filter(|&at| is_trimmed && at >= first).collect()
            }
        }
    }

    fn open_snapshot(&self, listing: &Listing) -> Result<Option<SnapshotReader>, SnapshotError> {
        for horizon in self.candidates(listing) {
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
        let chosen =
            directory::read_with_retry(&*self.storage, |listing| self.open_snapshot(listing))?;
        Ok(chosen.map(|reader| Box::new(reader) as Box<dyn SnapshotSource>))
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
