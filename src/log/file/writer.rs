//! The writer: a step machine that turns submissions into frames and syncs them as the durability
//! setting demands.
//!
//! A step takes submissions and returns a group with its results. It runs on the thread that calls
//! it, in production or in the simulator.
//!
//! After a failed sync it is unknown what is durable. The operating system has marked the bytes as
//! clean, so another sync would report success and save nothing. So the writer refuses everything
//! from then on. It does the same once the segment that it writes was removed, which it checks with
//! each sync: bytes that it writes there vanish with the process.

use super::durability::Durability;
use super::format::{FRAME_BYTES_MAX, header};
use super::frame::{Before, FrameBuilder, Place};
use super::group::{Full, Group, Memory, Submission, is_older};
use super::header::{Header, Kind};
use super::spare::{Spare, TakeError};
use crate::clock::Tick;
use crate::ids::{LogId, Position, SessionToken};
use crate::log::codec;
use crate::log::{AppendRefused, Indeterminate, ReadError};
use crate::storage::{self, DirectWriter, File, Storage, write_zeroes};
use std::collections::VecDeque;
use std::sync::Arc;

/// The segment to which the writer appends.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub(super) file: Arc<dyn File>,
    pub(super) first: Position,
    /// Where the next frame begins.
    pub(super) offset: u64,
    /// How far the zeroes reach.
    pub(super) size: u64,
}

impl ActiveSegment {
    fn direct_writer(&self, durability: Durability) -> Option<Box<dyn DirectWriter>> {
        match durability {
            Durability::Direct => self.file.direct_writer(self.offset),
            _ => None,
        }
    }
}

/// The settings of the writer.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) storage: Arc<dyn Storage>,
    pub(super) log: LogId,
    pub(super) durability: Durability,
    /// Sessions below this one belong to an earlier opening.
    pub(super) opened: SessionToken,
}

/// What was written but not synced.
#[derive(Debug)]
pub(super) struct Unsynced {
    /// The current segment. Earlier ones are durable.
    pub(super) file: Arc<dyn File>,
    /// The position behind the last record.
    end: Position,
    /// A sync that begins at this time or later covers all of it.
    seen_at: Tick,
}

/// The current segment at some moment.
#[derive(Debug)]
pub(super) struct WrittenSegment {
    first: Position,
    pub(super) file: Arc<dyn File>,
}

/// Writes the log.
#[derive(Debug)]
pub(super) struct Writer {
    setting: Setting,
    segment: ActiveSegment,
    /// Writes all frames of the segment, with [`Durability::Direct`].
    direct: Option<Box<dyn DirectWriter>>,
    memory: Memory,
    frame: FrameBuilder,
    next: Position,
    /// When the oldest unsynced bytes were written.
    unsynced_since: Option<Tick>,
    /// A failed write left bytes up to this offset. They must become zeroes again.
    scrub_to: Option<u64>,
    /// Whether the ids of entries of earlier openings are known, too.
    knows_older: bool,
    /// The failed sync, or the error that the segment is gone. The writer refuses everything then.
    poison: Option<storage::Error>,
}

impl Writer {
    /// A writer that continues at `next`. Everything before it is durable.
    pub(super) fn new(
        setting: Setting,
        segment: ActiveSegment,
        memory: Memory,
        next: Position,
    ) -> Self {
        Self {
            direct: segment.direct_writer(setting.durability),
            setting,
            segment,
            memory,
            frame: FrameBuilder::default(),
            next,
            unsynced_since: None,
            scrub_to: None,
            knows_older: false,
            poison: None,
        }
    }

    /// What the writer remembers.
    pub(super) fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Forgets trimmed entries.
    pub(super) fn forget_below(&mut self, first: Position) {
        self.memory.known.keep(first..self.next);
    }

    /// The first position of the current segment.
    pub(super) fn segment(&self) -> Position {
        self.segment.first
    }

    pub(super) const fn has_interval(&self) -> bool {
        matches!(self.setting.durability, Durability::Interval(_))
    }

    /// When the next sync is due, with [`Durability::Interval`].
    pub(super) fn due(&self) -> Option<Tick> {
        match self.setting.durability {
            Durability::Interval(wait) if self.poison.is_none() => {
                self.unsynced_since.map(|since| since.after(wait))
            }
            _ => None,
        }
    }

    /// What to sync, if anything is unsynced and the writer is not poisoned.
    pub(super) fn unsynced(&self, now: Tick) -> Option<Unsynced> {
        let is_wanted = self.unsynced_since.is_some() && self.poison.is_none();
        is_wanted.then(|| Unsynced {
            file: Arc::clone(&self.segment.file),
            end: self.next,
            seen_at: now,
        })
    }

    /// Notes the result of a sync. More may have been written and synced meanwhile.
    pub(super) fn note_sync(&mut self, unsynced: &Unsynced, result: Result<(), storage::Error>) {
        if let Err(error) = result {
            self.poison.get_or_insert(error);
        } else if self.next == unsynced.end {
            self.unsynced_since = None;
        } else {
            self.unsynced_since = self.unsynced_since.map(|since| since.max(unsynced.seen_at));
        }
    }

    /// The current segment.
    pub(super) fn written(&self) -> WrittenSegment {
        WrittenSegment {
            first: self.segment.first,
            file: Arc::clone(&self.segment.file),
        }
    }

    /// Notes that a segment was removed. If it is not the current one any more, a trim may have
    /// removed it.
    pub(super) fn note_removed(&mut self, segment: &WrittenSegment, error: storage::Error) {
        if segment.first == self.segment.first {
            self.poison.get_or_insert(error);
        }
    }

    /// Takes submissions from the front of the queue and writes them as one frame.
    pub(super) fn step(
        &mut self,
        queue: &mut VecDeque<Submission>,
        spare: &Spare,
        now: Tick,
    ) -> Group {
        let mut group = Group::begin(self.next, queue.len(), &mut self.memory);
        let unreadable = self.learn_older(queue).err();
        self.memory.unreadable = unreadable.map(|error| (self.setting.opened, error));
        if let Err(refusal) = self.gather(&mut group, queue, spare) {
            group.refuse(queue.drain(..), &self.memory, &refusal.into());
        } else if !group.is_empty() {
            self.write(&mut group, now);
        }
        self.next = group.end();
        group.finish(&mut self.memory);
        group
    }

    /// Fills the group and its frame, in a new segment if needed.
    fn gather(
        &mut self,
        group: &mut Group,
        queue: &mut VecDeque<Submission>,
        spare: &Spare,
    ) -> Result<(), AppendRefused> {
        self.check().map_err(poisoned)?;
        self.scrub()?;
        self.frame.clear();
        let room = self.room();
        let full = group.take(queue, &mut self.memory, &mut self.frame, room);
        if let (Full::Segment, true, Some(submission)) = (full, group.is_empty(), queue.front()) {
            // A record that is too large for any segment is refused below.
            let record = codec::encode(&submission.payload);
            let record_bytes = record.map_or(0, |record| record.len());
            self.make_room(FrameBuilder::bytes_of(record_bytes), spare)?;
            group.move_on(&mut self.memory);
            let room = self.room();
            group.take(queue, &mut self.memory, &mut self.frame, room);
        }
        Ok(())
    }

    /// The largest size of the next frame.
    fn room(&self) -> usize {
        let left = self.segment.size.saturating_sub(self.segment.offset);
        usize::try_from(left).map_or(FRAME_BYTES_MAX, |left| left.min(FRAME_BYTES_MAX))
    }

    fn write(&mut self, group: &mut Group, now: Tick) {
        let place = Place {
            segment: self.segment.first,
            first: group.first(),
        };
        let before = match self.unsynced_since {
            None => Before::Synced,
            Some(_) => Before::Unsynced,
        };
        let bytes = self.frame.finish(place, before);
        let end = self.segment.offset + bytes.len() as u64;
        if let Some(direct) = &mut self.direct {
            self.poison = direct.append(bytes).err();
        } else if let Err(error) = self.segment.file.write_at(self.segment.offset, bytes) {
            // A part of the frame may be on the disk. It is not a valid frame, and is removed
            // before the next one is written.
            self.scrub_to = Some(end);
            group.fail(&mut self.memory, &unwritten(&error));
            return;
        } else {
            self.unsynced_since.get_or_insert(now);
        }
        self.segment.offset = end;
        if matches!(
            self.setting.durability,
            Durability::Always | Durability::Direct
        ) && let Err(error) = self.sync()
        {
            let (path, kind) = (error.path().to_owned(), error.kind());
            group.doubt(&mut self.memory, Indeterminate::Unsynced { path, kind });
        }
    }

    /// Syncs what was written, and checks that the segment still exists.
    ///
    /// # Errors
    ///
    /// The error of this sync, or of an earlier one.
    pub(super) fn sync(&mut self) -> Result<(), storage::Error> {
        self.check()?;
        if self.unsynced_since.is_some() {
            self.sync_segment()
        } else {
            self.check_kept()
        }
    }

    fn sync_segment(&mut self) -> Result<(), storage::Error> {
        let synced = self.segment.file.sync();
        synced.inspect_err(|error| self.poison = Some(error.clone()))?;
        self.unsynced_since = None;
        self.check_kept()
    }

    /// Checks that the writer is not poisoned and that the segment still exists.
    ///
    /// # Errors
    ///
    /// An earlier error, or that the segment was removed.
    fn check_kept(&mut self) -> Result<(), storage::Error> {
        self.check()?;
        let kept = self.segment.file.check_name();
        kept.inspect_err(|error| self.poison = Some(error.clone()))
    }

    /// Checks that the writer is not poisoned.
    ///
    /// # Errors
    ///
    /// The earlier error.
    pub(super) fn check(&self) -> Result<(), storage::Error> {
        self.poison.clone().map_or(Ok(()), Err)
    }

    /// Overwrites the rest of a failed write with zeroes, durably. The next frame may go into
    /// another segment, and after a crash the rest would count as damage in this one.
    fn scrub(&mut self) -> Result<(), AppendRefused> {
        if let Some(end) = self.scrub_to {
            write_zeroes(&*self.segment.file, self.segment.offset, end)
                .map_err(|error| unwritten(&error))?;
            self.sync_segment().map_err(poisoned)?;
            self.scrub_to = None;
        }
        Ok(())
    }

    /// Makes room for a frame of this size: with a new segment, or by enlarging one that has no
    /// frame yet. Syncs the current segment first, whatever the durability setting: only the last
    /// segment may have a torn end.
    fn make_room(&mut self, frame_bytes: usize, spare: &Spare) -> Result<(), AppendRefused> {
        self.sync().map_err(poisoned)?;
        let bytes = (header::BYTES + frame_bytes) as u64;
        if self.segment.first == self.next {
            // The new size needs a sync.
            self.direct = None;
            let file = &*self.segment.file;
            write_zeroes(file, self.segment.size, bytes).map_err(|error| unwritten(&error))?;
            self.segment.size = bytes;
            return Ok(());
        }
        let header = Header {
            kind: Kind::Segment,
            log: self.setting.log,
            start: self.next.get(),
            origin: self.segment.first.get(),
        };
        match spare.take(self.next, &header.encode(), bytes) {
            Ok((file, size)) => {
                self.segment = ActiveSegment {
                    file,
                    first: self.next,
                    offset: header::BYTES as u64,
                    size,
                };
                self.direct = self.segment.direct_writer(self.setting.durability);
                Ok(())
            }
            Err(TakeError::Make(error)) => Err(unwritten(&error)),
            Err(TakeError::Names(error)) => {
                self.poison = Some(error.clone());
                Err(poisoned(error))
            }
        }
    }

    /// An entry of an earlier opening may be in the log already. Such an entry is sent only to find
    /// that out. So the ids of all retained entries are read only then.
    fn learn_older(&mut self, queue: &VecDeque<Submission>) -> Result<(), ReadError> {
        if !self.knows_older && queue.iter().any(|next| is_older(next, self.setting.opened)) {
            let Setting { storage, log, .. } = &self.setting;
            self.memory.known.read(storage, *log, self.next)?;
            self.knows_older = true;
        }
        Ok(())
    }
}

/// The refusal after a failed sync.
fn poisoned(error: storage::Error) -> AppendRefused {
    AppendRefused::Poisoned {
        path: error.path().to_owned(),
        kind: error.kind(),
    }
}

/// The refusal for entries that are not and will not be in the log.
fn unwritten(error: &storage::Error) -> AppendRefused {
    let path = error.path().to_owned();
    match error {
        storage::Error::Full { .. } => AppendRefused::Full { path },
        error => AppendRefused::Unavailable {
            path,
            kind: error.kind(),
        },
    }
}
