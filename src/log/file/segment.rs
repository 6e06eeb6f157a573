//! Reads one segment from its start, frame by frame, with the names that its records introduce.

use super::directory::segment_name;
use super::format::frame::PAYLOAD;
use super::format::{FORMAT_VERSION, FormatError, header};
use super::frame::{self, FrameAddress, Parsed, SyncState};
use super::header::{Header, Kind};
use crate::ids::{LogId, Position};
use crate::log::codec::Dictionary;
use crate::log::replayed::Run;
use crate::log::{Payload, ReadError, Replayed};
use crate::storage::{self, Access, File, Storage};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The maximum size of a chunk, in bytes. The size doubles with each read until it reaches this
/// limit.
const CHUNK_BYTES_MAX: usize = 256 * 1024;

/// The size of the first read from a segment, and of a read that looks for new frames, in bytes. It
/// is small because, after a compaction, a segment holds little but zeroes.
const CHUNK_BYTES_MIN: usize = 4 * 1024;

/// How many bytes to read at a time when checking that only zeroes follow.
const SCAN_BYTES: usize = 32 * 1024;

/// Why a frame is invalid if the file ends inside it.
pub(super) const TRUNCATED: &str = "the file is truncated";

/// Reads a segment. Invalid bytes are read again before they are reported, because another process
/// may be writing.
#[derive(Debug)]
pub(super) struct SegmentReader {
    file: Arc<dyn File>,
    path: PathBuf,
    header: Header,
    dictionary: Dictionary,
    /// The buffer that collects consecutive decoded entries, so that a replay can pass them on
    /// together. It is reused for each frame.
    run: Run,
    buffer: Vec<u8>,
    /// The file offset at which `buffer` begins.
    buffer_start: u64,
    /// How many bytes to read next time.
    chunk_bytes: usize,
    /// Where the last frame that was read begins in the file.
    frame_offset: u64,
    /// Where the next frame begins in the file.
    offset: u64,
    /// The position of the next record.
    next: Position,
}

/// The result of reading the next frame.
#[derive(Debug)]
pub(super) enum Step {
    /// A valid frame was read.
    Frame(Frame),
    /// Nothing was written here yet.
    Unwritten,
    /// The bytes at the current address are not a valid frame. The text gives the reason.
    Invalid(&'static str),
}

/// A frame that was read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frame {
    /// The byte offset at which the frame begins in the file.
    pub(super) offset: u64,
    /// Whether the log before the frame was synced when the frame was written.
    pub(super) before: SyncState,
}

/// What to do with the records of a frame.
pub(super) enum RecordSink<'a> {
    /// Decode the records into owned payloads. Records below `from` only add their names to the
    /// dictionary.
    Collect {
        from: Position,
        payloads: &'a mut VecDeque<(Position, Payload)>,
    },
    /// Pass the records to a visitor by reference.
    Replay(&'a mut dyn FnMut(Position, Replayed<'_>)),
}

/// Converts a format error to a `ReadError`.
pub(super) fn to_read_error(path: &Path, offset: u64, flaw: FormatError) -> ReadError {
    let path = path.to_owned();
    match flaw {
        FormatError::Damage(found) => ReadError::Damaged {
            path,
            offset,
            found,
        },
        FormatError::Newer { version } => ReadError::NewerFormat {
            path,
            version,
            known: FORMAT_VERSION,
        },
    }
}

impl SegmentReader {
    /// Opens the segment that begins at `first`. If `log` is given, the id of the log must match.
    pub(super) fn open(
        storage: &dyn Storage,
        first: Position,
        log: Option<LogId>,
    ) -> Result<Self, ReadError> {
        let name = segment_name(first);
        let path = storage.path().join(&name);
        let file = storage.open(&name, Access::Read)?;
        let mut bytes = [0; header::BYTES];
        let count = file.read_at(0, &mut bytes)?;
        let bytes = bytes.get(..count).unwrap_or_default();
        let header = Header::decode(bytes, Kind::Segment, first.get())
            .map_err(|flaw| to_read_error(&path, 0, flaw))?;
        if let Some(expected) = log.filter(|id| *id != header.log) {
            return Err(ReadError::WrongLog {
                expected,
                found: header.log,
            });
        }
        Ok(Self {
            file,
            path,
            header,
            dictionary: Dictionary::default(),
            run: Run::new(first),
            buffer: Vec::new(),
            buffer_start: 0,
            chunk_bytes: CHUNK_BYTES_MIN,
            frame_offset: header::BYTES as u64,
            offset: header::BYTES as u64,
            next: first,
        })
    }

    /// Provides an empty dictionary to fill. Call it before reading.
    pub(super) fn set_dictionary(&mut self, dictionary: Dictionary) {
        self.dictionary = dictionary;
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the open file has been deleted or replaced.
    pub(super) fn is_removed(&self) -> bool {
        matches!(self.file.check_name(), Err(storage::Error::NotFound { .. }))
    }

    pub(super) fn log(&self) -> LogId {
        self.header.log
    }

    pub(super) fn first(&self) -> Position {
        Position::new(self.header.start)
    }

    /// The first position of the segment before this one; zero if there was none.
    pub(super) fn previous(&self) -> Position {
        Position::new(self.header.origin)
    }

    /// Returns the file offset of the last frame that was read.
    pub(super) fn frame_offset(&self) -> u64 {
        self.frame_offset
    }

    /// Returns the file offset of the next frame.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// The position of the next record.
    pub(super) fn next(&self) -> Position {
        self.next
    }

    /// The names that the segment introduced so far.
    pub(super) fn into_dictionary(self) -> Dictionary {
        self.dictionary
    }

    /// The error for damage at the offset of the next frame.
    pub(super) fn damaged(&self, found: &'static str) -> ReadError {
        to_read_error(&self.path, self.offset, FormatError::Damage(found))
    }

    /// Reads and validates the next frame, if there is one. Adds its names to the dictionary, and
    /// discards its records.
    pub(super) fn check_frame(&mut self) -> Result<Step, ReadError> {
        self.read_frame(&mut RecordSink::Replay(&mut |_, _| {}))
    }

    /// Reads the next frame, if there is one, and gives its records to `sink`.
    pub(super) fn read_frame(&mut self, sink: &mut RecordSink<'_>) -> Result<Step, ReadError> {
        let address = self.address();
        let mut bytes_wanted = PAYLOAD;
        let mut is_fresh = self.fill(bytes_wanted)?;
        loop {
            let rest = unread(&self.buffer, self.buffer_start, self.offset);
            match frame::read(rest, address) {
                Parsed::Frame { payload, before } => {
                    let bytes = PAYLOAD + payload.len();
                    let buffers = (&mut self.dictionary, &mut self.run);
                    let end = decode(buffers, payload, self.next, sink)
                        .map_err(|error| error.with_location(&self.path, self.offset))?;
                    return Ok(Step::Frame(self.advance(end, before, bytes)));
                }
                Parsed::Incomplete { needed } if needed > bytes_wanted => {
                    bytes_wanted = needed;
                    is_fresh |= self.fill(bytes_wanted)?;
                }
                // The bytes were read earlier, perhaps before the frame was written.
                _ if !is_fresh => {
                    self.buffer.clear();
                    is_fresh = self.fill(bytes_wanted)?;
                }
                Parsed::Invalid(found) => return Ok(Step::Invalid(found)),
                Parsed::Incomplete { .. } if rest.iter().any(|&byte| byte != 0) => {
                    return Ok(Step::Invalid(if frame::is_truncated(rest) {
                        TRUNCATED
                    } else {
                        "the frame extends past the end of the file"
                    }));
                }
                // Near its end a file has no space for a further frame.
                Parsed::Unwritten | Parsed::Incomplete { .. } => {
                    self.chunk_bytes = CHUNK_BYTES_MIN;
                    return Ok(Step::Unwritten);
                }
            }
        }
    }

    /// The number of bytes from the offset of the next frame to the last non-zero byte.
    pub(super) fn trailing_bytes(&self) -> Result<u64, ReadError> {
        let mut buffer = vec![0; SCAN_BYTES];
        let mut offset = self.offset;
        let mut end = self.offset;
        loop {
            let count = self.file.read_at(offset, &mut buffer)?;
            if count == 0 {
                return Ok(end - self.offset);
            }
            let written = len_without_trailing_zeroes(buffer.get(..count).unwrap_or_default());
            if written > 0 {
                end = offset + written as u64;
            }
            offset += count as u64;
        }
    }

    /// Reads from the offset of the next frame to the end of the file.
    fn read_rest(&self) -> Result<Vec<u8>, ReadError> {
        let size = self.file.size()?;
        let bytes = usize::try_from(size.saturating_sub(self.offset)).unwrap_or(0);
        let mut rest = vec![0; bytes];
        let count = self.file.read_at(self.offset, &mut rest)?;
        rest.truncate(count);
        Ok(rest)
    }

    /// Searches the rest of the segment for a frame that was written after a sync, and returns its
    /// file offset. Such a frame proves that the bytes at the current offset were once durable.
    pub(super) fn find_synced_frame(&self) -> Result<Option<u64>, ReadError> {
        let rest = self.read_rest()?;
        Ok(frame::find_synced_frame(&rest, self.address())
            .map(|offset| self.offset + offset as u64))
    }

    fn advance(&mut self, end: Position, before: SyncState, bytes: usize) -> Frame {
        let offset = self.offset;
        self.frame_offset = offset;
        self.offset += bytes as u64;
        self.next = end;
        Frame { offset, before }
    }

    fn address(&self) -> FrameAddress {
        FrameAddress {
            segment: self.first(),
            first: self.next,
        }
    }

    /// Fills the buffer with `bytes_wanted` bytes, if the file has them. Returns whether it read
    /// from the file.
    fn fill(&mut self, bytes_wanted: usize) -> Result<bool, ReadError> {
        if unread(&self.buffer, self.buffer_start, self.offset).len() >= bytes_wanted {
            return Ok(false);
        }
        let size = bytes_wanted.max(self.chunk_bytes);
        if self.buffer.len() < size {
            // In a debug build, `resize` writes byte by byte, which takes longer than the read.
            self.buffer = vec![0; size];
        }
        self.buffer.truncate(size);
        self.buffer_start = self.offset;
        let count = self.file.read_at(self.offset, &mut self.buffer)?;
        self.buffer.truncate(count);
        self.chunk_bytes = CHUNK_BYTES_MAX.min(self.chunk_bytes * 2);
        Ok(true)
    }
}

/// The length of `bytes` up to the last non-zero byte.
fn len_without_trailing_zeroes(bytes: &[u8]) -> usize {
    const ZEROES: [u8; 4096] = [0; 4096];
    // Compares many bytes at a time: a new segment has millions of zeroes.
    let zeroes = bytes.rchunks(ZEROES.len());
    let zeroes = zeroes.take_while(|chunk| ZEROES.starts_with(chunk));
    let end = bytes.len() - zeroes.map(<[u8]>::len).sum::<usize>();
    let rest = bytes.get(..end).unwrap_or_default();
    rest.iter()
        .rposition(|&byte| byte != 0)
        .map_or(0, |last| last + 1)
}

/// Returns the part of `buffer` from the file offset `offset` on. `buffer_start` is the file offset
/// at which the buffer begins.
fn unread(buffer: &[u8], buffer_start: u64, offset: u64) -> &[u8] {
    let skipped = usize::try_from(offset.saturating_sub(buffer_start)).unwrap_or(usize::MAX);
    buffer.get(skipped..).unwrap_or_default()
}

/// Why the records of a frame cannot be decoded although its checksum matches.
enum DecodeError {
    Record(&'static str),
    Codec(ReadError),
}

impl DecodeError {
    fn with_location(self, path: &Path, offset: u64) -> ReadError {
        match self {
            Self::Record(found) => to_read_error(path, offset, FormatError::Damage(found)),
            Self::Codec(error) => error,
        }
    }
}

/// Passes the records of a frame to `sink`, and returns the position after the last one.
fn decode(
    (dictionary, run): (&mut Dictionary, &mut Run),
    payload: &[u8],
    mut position: Position,
    sink: &mut RecordSink<'_>,
) -> Result<Position, DecodeError> {
    run.clear();
    for record in frame::records(payload) {
        let record = record.map_err(DecodeError::Record)?;
        if let RecordSink::Replay(visit) = sink {
            if run.push(dictionary, record) {
                if run.is_full() {
                    flush_run(dictionary, run, &mut position, visit);
                }
                continue;
            }
            flush_run(dictionary, run, &mut position, visit);
        }
        let is_skipped = matches!(sink, RecordSink::Collect { from, .. } if position < *from);
        if is_skipped && run.push(dictionary, record) {
            run.clear();
            position = position.next();
            continue;
        }
        let payload = dictionary
            .decode(record)
            .map_err(|source| DecodeError::Codec(ReadError::Codec { position, source }))?;
        match sink {
            RecordSink::Collect { .. } if is_skipped => {}
            RecordSink::Collect { payloads, .. } => payloads.push_back((position, payload)),
            RecordSink::Replay(visit) => visit(position, Replayed::Payload(&payload)),
        }
        position = position.next();
    }
    if let RecordSink::Replay(visit) = sink {
        flush_run(dictionary, run, &mut position, visit);
    }
    Ok(position)
}

/// Passes the run of entries at `position` to `visit`, unless it is empty. Then clears it and
/// advances `position`.
fn flush_run(
    dictionary: &Dictionary,
    run: &mut Run,
    position: &mut Position,
    visit: &mut dyn FnMut(Position, Replayed<'_>),
) {
    if run.len() > 0 {
        visit(
            *position,
            Replayed::Entries(run.entries(dictionary.names())),
        );
        *position = Position::new(position.get() + run.len() as u64);
        run.clear();
    }
}
