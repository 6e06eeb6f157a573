//! Writes and reads whole snapshots, as a compactor and a new broker do.

use super::assertions::{expect_ok, violated};
use super::retries::Failure;
use super::rules;
use super::subject::Subject;
use crate::ids::{Epoch, Position};
use crate::log::{EventLog, SnapshotError, SnapshotSink};
use std::io::ErrorKind;

/// A snapshot that is being written. After a transient error, it starts a new attempt.
pub(super) struct Upload<'a> {
    subject: &'a Subject,
    horizon: Position,
    epoch: Epoch,
    blocks: Vec<&'a [u8]>,
    /// The sink of the current attempt to write the snapshot, and the number of blocks written to
    /// it. `None` if a new attempt has to be started.
    attempt: Option<(Box<dyn SnapshotSink>, usize)>,
}

impl<'a> Upload<'a> {
    pub(super) fn begin(
        subject: &'a Subject,
        horizon: Position,
        epoch: Epoch,
        blocks: &[&'a [u8]],
    ) -> Result<Self, SnapshotError> {
        let upload = Self {
            subject,
            horizon,
            epoch,
            blocks: Vec::new(),
            attempt: None,
        };
        upload.write(blocks)
    }

    pub(super) fn write(mut self, blocks: &[&'a [u8]]) -> Result<Self, SnapshotError> {
        self.blocks.extend(blocks);
        let sink = self.subject.retry(|| self.flush())?;
        self.attempt = Some((sink, self.blocks.len()));
        Ok(self)
    }

    pub(super) fn commit(mut self) -> Result<(), SnapshotError> {
        let subject = self.subject;
        let before = subject.retry(|| subject.log.snapshot())?;
        let is_new = before.is_none_or(|source| source.horizon() < self.horizon);
        let mut may_be_committed = false;
        subject.retry(|| match self.flush().and_then(|sink| sink.commit()) {
            // An earlier attempt has committed this snapshot, but its answer was lost.
            Err(SnapshotError::Stale { committed, .. })
                if may_be_committed && committed == self.horizon =>
            {
                Ok(())
            }
            result => {
                may_be_committed = is_new && result.as_ref().is_err_and(Failure::is_transient);
                result
            }
        })
    }

    /// Writes the blocks that the current attempt to upload the snapshot still lacks, starting a
    /// new attempt if there is none, and returns its sink.
    fn flush(&mut self) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        let (mut sink, written) = match self.attempt.take() {
            Some(attempt) => attempt,
            None => (self.subject.log.put_snapshot(self.horizon, self.epoch)?, 0),
        };
        for block in self.blocks.iter().skip(written) {
            sink.write_block(block)?;
        }
        Ok(sink)
    }
}

/// Publishes a snapshot of these blocks.
pub(super) fn put_snapshot(
    subject: &Subject,
    horizon: Position,
    epoch: Epoch,
    blocks: &[&[u8]],
) -> Result<(), SnapshotError> {
    Upload::begin(subject, horizon, epoch, blocks)?.commit()
}

/// Publishes a snapshot, and trims what it covers.
pub(super) fn compact(subject: &Subject, horizon: Position, epoch: Epoch, blocks: &[&[u8]]) {
    let published = put_snapshot(subject, horizon, epoch, blocks);
    expect_ok("a snapshot can be published", published);
    expect_ok(
        "positions below a snapshot can be trimmed",
        subject.trim(horizon),
    );
}

/// Reads the newest snapshot, and returns its horizon and its blocks, or `None` if the log has no
/// snapshot.
pub(super) fn download(subject: &Subject, log: &dyn EventLog) -> Option<(Position, Vec<Vec<u8>>)> {
    let read = subject.retry(|| {
        let Some(mut source) = log.snapshot()? else {
            return Ok(None);
        };
        match std::iter::from_fn(|| source.next_block().transpose()).collect() {
            Ok(blocks) => Ok(Some((source.horizon(), blocks))),
            // No newer snapshot has replaced this one, so waiting would not help.
            Err(
                error @ SnapshotError::Unavailable {
                    kind: ErrorKind::NotFound,
                    ..
                },
            ) => violated(&format!("{}: {error}", rules::SNAPSHOT_UNCHANGED)),
            Err(error) => Err(error),
        }
    });
    expect_ok("a snapshot can be read", read)
}
