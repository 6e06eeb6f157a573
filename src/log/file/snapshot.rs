//! Snapshot files. Writing one: write it under a temporary name, sync it, rename it, sync the
//! directory. Reading goes block by block.

use super::block::{BlockCursor, NextItem};
use super::directory::{part_name, snapshot_name};
use super::format::{FORMAT_VERSION, FormatError, SNAPSHOT_BLOCK_BYTES_MAX, block, header};
use super::header::{Header, Kind};
use crate::ids::{Epoch, LogId, Position};
use crate::log::{SnapshotError, SnapshotSource};
use crate::storage::{Access, File, Storage};
use std::path::PathBuf;
use std::sync::Arc;

/// A snapshot that is being read.
#[derive(Debug)]
pub(super) struct SnapshotReader {
    file: Arc<dyn File>,
    path: PathBuf,
    header: Header,
    cursor: BlockCursor,
    offset: u64,
    is_at_end: bool,
}

/// A snapshot that is being written. Until it is [published](SnapshotWriter::publish) no reader
/// looks for its name.
#[derive(Debug)]
pub(super) struct SnapshotWriter {
    storage: Arc<dyn Storage>,
    file: Arc<dyn File>,
    name: String,
    cursor: BlockCursor,
    offset: u64,
    is_published: bool,
}

/// What to do with a damaged snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnDamagedSnapshot {
    /// Use the damaged snapshot, so that readers get an error that names the damage.
    Fail,
    /// Use an older snapshot instead.
    Skip,
}

impl SnapshotReader {
    /// Opens the snapshot with this horizon.
    pub(super) fn open(
        storage: &dyn Storage,
        horizon: Position,
        log: Option<LogId>,
    ) -> Result<Self, SnapshotError> {
        let name = snapshot_name(horizon);
        let path = storage.path().join(&name);
        let file = storage.open(&name, Access::Read)?;
        let mut bytes = [0; header::BYTES];
        let count = file.read_at(0, &mut bytes)?;
        let bytes = bytes.get(..count).unwrap_or_default();
        let to_error = |flaw| match flaw {
            FormatError::Damage(found) => SnapshotError::Damaged {
                path: path.clone(),
                offset: 0,
                found,
            },
            FormatError::Newer { version } => SnapshotError::NewerFormat {
                path: path.clone(),
                version,
                known: FORMAT_VERSION,
            },
        };
        let header = Header::decode(bytes, Kind::Snapshot, horizon.get()).map_err(to_error)?;
        if log.is_some_and(|log| log != header.log) {
            return Err(to_error(FormatError::Damage(
                "the snapshot belongs to another log",
            )));
        }
        Ok(Self {
            file,
            path,
            header,
            cursor: BlockCursor::first(horizon),
            offset: header::BYTES as u64,
            is_at_end: false,
        })
    }

    /// Returns the ID of the log that the snapshot belongs to.
    pub(super) fn log(&self) -> LogId {
        self.header.log
    }

    /// Returns the epoch of the leader that wrote the snapshot.
    pub(super) fn epoch(&self) -> Epoch {
        Epoch::new(self.header.origin)
    }

    /// How many blocks were read so far.
    pub(super) fn block_count(&self) -> u64 {
        self.cursor.count
    }

    /// Reads the snapshot to its end, which checks all of it.
    pub(super) fn verify(&mut self) -> Result<(), SnapshotError> {
        while self.next_block()?.is_some() {}
        Ok(())
    }

    fn damaged(&self, found: &'static str) -> SnapshotError {
        SnapshotError::Damaged {
            path: self.path.clone(),
            offset: self.offset,
            found,
        }
    }

    fn read(&self, offset: u64, bytes: usize) -> Result<Vec<u8>, SnapshotError> {
        let mut buffer = vec![0; bytes];
        let count = self.file.read_at(offset, &mut buffer)?;
        buffer.truncate(count);
        Ok(buffer)
    }
}

impl SnapshotSource for SnapshotReader {
    fn horizon(&self) -> Position {
        Position::new(self.header.start)
    }

    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        if self.is_at_end {
            return Ok(None);
        }
        // One byte more than a footer, to see whether anything follows it.
        let head = self.read(self.offset, block::FOOTER_BYTES + 1)?;
        match self.cursor.next(&head) {
            NextItem::Invalid(found) => Err(self.damaged(found)),
            NextItem::Footer => {
                self.cursor
                    .check_footer(&head)
                    .map_err(|found| self.damaged(found))?;
                self.is_at_end = true;
                Ok(None)
            }
            NextItem::Block { bytes, crc } => {
                let content = self.read(self.offset + block::PAYLOAD as u64, bytes)?;
                if content.len() < bytes {
                    return Err(self.damaged("the block extends past the end of the file"));
                }
                if !self.cursor.verify_block(&content, crc) {
                    return Err(self.damaged("block checksum mismatch"));
                }
                self.cursor = self.cursor.after(bytes);
                self.offset += (block::PAYLOAD + bytes) as u64;
                Ok(Some(content))
            }
        }
    }
}

impl SnapshotWriter {
    /// Creates a snapshot file under a temporary name, and writes its header. `attempt` makes the
    /// name unique within this process.
    pub(super) fn create(
        storage: Arc<dyn Storage>,
        log: LogId,
        horizon: Position,
        epoch: Epoch,
        attempt: u64,
    ) -> Result<Self, SnapshotError> {
        let name = part_name(horizon, attempt);
        let file = storage.create(&name)?;
        let mut writer = Self {
            storage,
            file,
            name,
            cursor: BlockCursor::first(horizon),
            offset: 0,
            is_published: false,
        };
        let header = Header {
            kind: Kind::Snapshot,
            log,
            start: horizon.get(),
            origin: epoch.get(),
        };
        writer.append(&[&header.encode()])?;
        Ok(writer)
    }

    /// Returns the first log position that the snapshot does not cover.
    pub(super) fn horizon(&self) -> Position {
        self.cursor.horizon
    }

    pub(super) fn write_block(&mut self, content: &[u8]) -> Result<(), SnapshotError> {
        if content.len() > SNAPSHOT_BLOCK_BYTES_MAX {
            return Err(SnapshotError::BlockTooLarge {
                bytes: content.len(),
                max: SNAPSHOT_BLOCK_BYTES_MAX,
            });
        }
        let head = self.cursor.block_header(content);
        self.append(&[&head, content])?;
        self.cursor = self.cursor.after(content.len());
        Ok(())
    }

    /// Writes the footer after the last block.
    pub(super) fn write_footer(&mut self) -> Result<(), SnapshotError> {
        self.append(&[&self.cursor.footer()])
    }

    /// Syncs the snapshot file. After a failure the snapshot must be discarded, because a second
    /// sync could report success although data was lost.
    pub(super) fn sync(&mut self) -> Result<(), SnapshotError> {
        Ok(self.file.sync()?)
    }

    /// Gives the finished snapshot its final name, durably.
    ///
    /// A crash before the rename leaves a temporary file, which the next opening removes. A crash
    /// after it leaves that file or the whole snapshot, because its bytes were synced before.
    pub(super) fn publish(&mut self) -> Result<(), SnapshotError> {
        let name = snapshot_name(self.cursor.horizon);
        self.storage.rename(&self.name, &name)?;
        self.is_published = true;
        Ok(self.storage.sync()?)
    }

    /// Writes the parts in order. If this fails, the next call begins at the same offset.
    fn append(&mut self, parts: &[&[u8]]) -> Result<(), SnapshotError> {
        let mut end = self.offset;
        for bytes in parts {
            self.file.write_at(end, bytes)?;
            end += bytes.len() as u64;
        }
        self.offset = end;
        Ok(())
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.is_published {
            // If this fails the next opening removes the file.
            let _ = self.storage.remove(&self.name);
        }
    }
}
