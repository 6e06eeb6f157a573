//! Writes a snapshot of an open log.

use super::shared::Shared;
use super::snapshot::SnapshotWriter;
use crate::ids::{Epoch, Position};
use crate::log::{SnapshotError, SnapshotSink};
use std::sync::Arc;

/// A snapshot of an open log that is being written.
#[derive(Debug)]
pub(super) struct Sink {
    shared: Arc<Shared>,
    writer: SnapshotWriter,
    epoch: Epoch,
}

impl Sink {
    /// Begins a snapshot on behalf of the leader of `epoch`.
    pub(super) fn create(
        shared: Arc<Shared>,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Self, SnapshotError> {
        shared.may_commit(horizon, epoch)?;
        // For callers that did not prepare the snapshot.
        shared.end_large_segment(horizon);
        let attempt = shared.next_attempt();
        let writer = retry_if_disk_full(&shared, || {
            let storage = Arc::clone(&shared.storage);
            SnapshotWriter::create(storage, shared.id, horizon, epoch, attempt)
        })?;
        Ok(Self {
            shared,
            writer,
            epoch,
        })
    }
}

/// Runs `write`. If the disk is full, frees the spare segment and tries once more: a snapshot frees
/// more space than it takes.
fn retry_if_disk_full<T>(
    shared: &Shared,
    mut write: impl FnMut() -> Result<T, SnapshotError>,
) -> Result<T, SnapshotError> {
    match write() {
        Err(SnapshotError::Full { .. }) => {
            shared.spare.free_space();
            write()
        }
        result => result,
    }
}

impl SnapshotSink for Sink {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        retry_if_disk_full(&self.shared, || self.writer.write_block(block))
    }

    fn commit(mut self: Box<Self>) -> Result<(), SnapshotError> {
        retry_if_disk_full(&self.shared, || self.writer.write_footer())?;
        self.writer.sync()?;
        let writer = &mut self.writer;
        self.shared
            .commit_snapshot(writer.horizon(), self.epoch, || writer.publish())
    }
}
