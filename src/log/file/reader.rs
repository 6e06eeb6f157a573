//! Reads a log across its segments, even while it is written, and reports when it was trimmed.

use super::segment::{RecordSink, SegmentReader, Step};
use crate::ids::{LogId, Position};
use crate::log::codec::Dictionary;
use crate::log::{Payload, ReadError, Replayed};
use crate::storage::Storage;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;

/// The maximum number of attempts to open the next segment, which a trim can remove after it was
/// listed.
const ATTEMPTS_MAX: usize = 8;

/// Reads all payloads from a position on.
#[derive(Debug)]
pub(super) struct LogReader {
    storage: Arc<dyn Storage>,
    log: LogId,
    segment: Option<SegmentReader>,
    /// An empty dictionary for the next segment.
    dictionary: Dictionary,
    /// The next position to return.
    next: Position,
}

/// Lists the first positions of all retained segments, in order.
pub(super) type ListSegments<'a> = &'a dyn Fn() -> Result<Vec<Position>, ReadError>;

impl LogReader {
    pub(super) fn new(storage: Arc<dyn Storage>, log: LogId, next: Position) -> Self {
        Self {
            storage,
            log,
            segment: None,
            dictionary: Dictionary::default(),
            next,
        }
    }

    /// The next position to read.
    pub(super) fn next(&self) -> Position {
        self.next
    }

    /// The current segment, for the path and offset in error messages.
    pub(super) fn segment(&self) -> Option<&SegmentReader> {
        self.segment.as_ref()
    }

    /// Closes the current segment if its file was removed, and returns whether it was.
    pub(super) fn close_removed_segment(&mut self) -> bool {
        self.segment
            .take_if(|segment| segment.is_removed())
            .is_some()
    }

    /// Reads the next payloads, with their positions. The result is empty at the current end of the
    /// log.
    pub(super) fn read(
        &mut self,
        segments: ListSegments<'_>,
    ) -> Result<VecDeque<(Position, Payload)>, ReadError> {
        let mut payloads = VecDeque::new();
        let mut sink = RecordSink::Collect {
            from: self.next,
            payloads: &mut payloads,
        };
        self.advance(segments, &mut sink)?;
        Ok(payloads)
    }

    /// Passes the next payloads to `visit`. Returns `false` at the current end of the log.
    pub(super) fn replay(
        &mut self,
        segments: ListSegments<'_>,
        visit: &mut dyn FnMut(Position, Replayed<'_>),
    ) -> Result<bool, ReadError> {
        let next = self.next;
        let mut visit_from_next = |position, replayed: Replayed<'_>| {
            let range = next..Position::new(u64::MAX);
            if let Some((position, replayed)) = replayed.within(position, range) {
                visit(position, replayed);
            }
        };
        self.advance(segments, &mut RecordSink::Replay(&mut visit_from_next))?;
        Ok(self.next > next)
    }

    /// Reads frames until one holds the next position. Reads nothing at the current end of the log.
    fn advance(
        &mut self,
        segments: ListSegments<'_>,
        sink: &mut RecordSink<'_>,
    ) -> Result<(), ReadError> {
        loop {
            if self.segment.is_none() && !self.open_next_segment(segments)? {
                return Ok(());
            }
            let Some(segment) = &mut self.segment else {
                return Ok(());
            };
            let step = match segment.read_frame(sink)? {
                Step::Frame(frame) => Step::Frame(frame),
                end => match self.handle_segment_end(end, segments, sink)? {
                    Some(step) => step,
                    None => continue,
                },
            };
            let (Step::Frame(_), Some(segment)) = (step, &self.segment) else {
                return Ok(());
            };
            if segment.next() > self.next {
                self.next = segment.next();
                return Ok(());
            }
        }
    }

    /// Opens the segment that holds the next position. Returns `false` if there is none yet.
    fn open_next_segment(&mut self, list_segments: ListSegments<'_>) -> Result<bool, ReadError> {
        for _ in 0..ATTEMPTS_MAX {
            let segments = list_segments()?;
            let Some(&horizon) = segments.first() else {
                return Ok(false);
            };
            if self.next < horizon {
                return Err(ReadError::Trimmed { horizon });
            }
            let contains_next = |first: &&Position| **first <= self.next;
            let first = *segments
                .iter()
                .rev()
                .find(contains_next)
                .unwrap_or(&horizon);
            match SegmentReader::open(&*self.storage, first, Some(self.log)) {
                Ok(mut segment) => {
                    segment.set_dictionary(std::mem::take(&mut self.dictionary));
                    self.segment = Some(segment);
                    return Ok(true);
                }
                // The segment may have been trimmed since it was listed: then its file is gone or
                // is another segment.
                Err(error) => {
                    if list_segments()?.contains(&first) {
                        return Err(error);
                    }
                }
            }
        }
        Err(ReadError::Unavailable {
            path: self.storage.path().to_owned(),
            kind: ErrorKind::NotFound,
        })
    }

    /// Handles a segment that has no further frame: it may be live, sealed, trimmed or damaged.
    /// Returns `None` if the caller must retry.
    fn handle_segment_end(
        &mut self,
        end: Step,
        list_segments: ListSegments<'_>,
        sink: &mut RecordSink<'_>,
    ) -> Result<Option<Step>, ReadError> {
        let Some(segment) = &mut self.segment else {
            return Ok(None);
        };
        let segments = list_segments()?;
        let Ok(index) = segments.binary_search(&segment.first()) else {
            // The segment was trimmed, and its file may already have been reused.
            self.segment = None;
            return Ok(None);
        };
        let Some(&following) = segments.get(index + 1) else {
            // The live end of the log. A half-written frame does not count yet, unless more follows
            // it.
            if let Step::Invalid(found) = end
                && segment.find_synced_frame()?.is_some()
            {
                // The frame may be complete by now.
                return match segment.read_frame(sink)? {
                    Step::Invalid(_) => {
                        fail_unless_changed(segment.damaged(found), &segments, list_segments)
                    }
                    step => Ok(Some(step)),
                };
            }
            return Ok(Some(end));
        };
        // A segment with a successor does not change any more, so this read is final.
        match segment.read_frame(sink)? {
            Step::Frame(frame) => Ok(Some(Step::Frame(frame))),
            Step::Invalid(found) => {
                fail_unless_changed(segment.damaged(found), &segments, list_segments)
            }
            Step::Unwritten if segment.next() == following => {
                let read = self.segment.take().map(SegmentReader::into_dictionary);
                self.dictionary = read.unwrap_or_default().successor();
                Ok(None)
            }
            Step::Unwritten => {
                let gap = ReadError::Gap {
                    expected: segment.next(),
                    found: following,
                };
                fail_unless_changed(gap, &segments, list_segments)
            }
        }
    }
}

/// Returns `error` if the log's segments are still those in `listed`. Otherwise returns `Ok(None)`,
/// which tells the caller to retry, because the segment that was read may have been trimmed, and
/// its file zeroed or reused.
fn fail_unless_changed<T>(
    error: ReadError,
    listed: &[Position],
    list_segments: ListSegments<'_>,
) -> Result<Option<T>, ReadError> {
    if list_segments()? == listed {
        Err(error)
    } else {
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::file::{FileLogBuilder, directory};
    use crate::log::{EventLog, Member, MemberLog};
    use crate::storage::MemoryStorage;

    #[test]
    fn skipped_records_take_no_memory() {
        let storage = Arc::new(MemoryStorage::new());
        let log = FileLogBuilder::on(storage.clone())
            .without_threads()
            .open()
            .unwrap();
        for _ in 0..1_000 {
            log.append_member(Member::Opened).wait().unwrap().unwrap();
        }
        let mut reader = LogReader::new(storage.clone(), log.id(), log.end().previous());
        let payloads = reader.read(&|| directory::segments(&*storage)).unwrap();
        assert_eq!(payloads.len(), 1);
        assert!(payloads.capacity() < 100);
    }
}
