//! Follows a log: within the process that writes it, or from a process that only reads.

use super::directory;
use super::reader::{ListSegments, LogReader};
use super::shared::Shared;
use crate::clock::{Clock, Tick};
use crate::ids::{LogId, Position};
use crate::log::{Payload, ReadError, Replayed, Tail, TailItem};
use crate::storage::Storage;
use crate::sync::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// How many payloads to take from memory at a time.
const RECENT_COUNT: usize = 256;

/// How often a read-only process polls for new frames.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The payloads that were read but not yet returned, and whether `CaughtUp` was reported.
#[derive(Debug)]
struct ReadBuffer {
    ready: VecDeque<(Position, Payload)>,
    next: Position,
    reported_caught_up: bool,
}

impl ReadBuffer {
    fn new(next: Position) -> Self {
        Self {
            ready: VecDeque::new(),
            next,
            reported_caught_up: false,
        }
    }

    /// Passes all buffered payloads to `visit`. Returns false if there are none.
    fn replay(&mut self, visit: &mut dyn FnMut(Position, Replayed<'_>)) -> bool {
        let mut has_payloads = false;
        while let Some((position, payload)) = self.ready.pop_front() {
            visit(position, Replayed::Payload(&payload));
            self.advance_to(position.next());
            has_payloads = true;
        }
        has_payloads
    }

    /// Records that everything before `next` was returned.
    fn advance_to(&mut self, next: Position) {
        self.next = next;
        self.reported_caught_up = false;
    }

    /// The next item, if a payload is ready or the end is to be reported.
    fn next_item(&mut self) -> Option<TailItem> {
        if let Some((position, payload)) = self.ready.pop_front() {
            self.advance_to(position.next());
            return Some(TailItem::Payload { position, payload });
        }
        if self.reported_caught_up {
            return None;
        }
        self.reported_caught_up = true;
        Some(TailItem::CaughtUp { next: self.next })
    }
}

/// Follows a log in the process that writes it. It only sees acknowledged payloads.
#[derive(Debug)]
pub(super) struct LiveTail {
    shared: Arc<Shared>,
    reader: Option<LogReader>,
    buffer: ReadBuffer,
    live_at: Tick,
}

impl LiveTail {
    pub(super) fn new(shared: Arc<Shared>, from: Position) -> Result<Self, ReadError> {
        let next = from.max(Position::ZERO.next());
        let live_at = shared.clock.now();
        let mut tail = Self {
            shared,
            reader: None,
            buffer: ReadBuffer::new(next),
            live_at,
        };
        tail.refill()?;
        Ok(tail)
    }

    /// Finds the next payloads. If there are none yet, registers `waker` for the next append.
    fn locate_next(&self, waker: Option<&Waker>) -> Result<Source, ReadError> {
        let next = self.buffer.next;
        let mut published = self.shared.published.lock();
        let horizon = published.horizon();
        if next < horizon {
            return Err(ReadError::Trimmed { horizon });
        }
        if next < published.end {
            let recent = published.recent(next, RECENT_COUNT);
            return Ok(recent.map_or(Source::Files, Source::Memory));
        }
        if published.is_closed {
            return Err(ReadError::Closed);
        }
        if let Some(waker) = waker {
            published.wakers.add(waker);
        }
        Ok(Source::Empty)
    }

    /// Reads the next payloads, from memory or from files.
    fn refill(&mut self) -> Result<(), ReadError> {
        match self.locate_next(None)? {
            Source::Empty => {}
            Source::Memory(payloads) => self.buffer_recent(payloads),
            Source::Files => {
                let read =
                    |reader: &mut LogReader, segments: ListSegments<'_>| reader.read(segments);
                self.buffer.ready = self.read_files(read)?;
            }
        }
        Ok(())
    }

    fn buffer_recent(&mut self, payloads: Vec<Payload>) {
        self.reader = None;
        let positions = (self.buffer.next.get()..).map(Position::new);
        self.buffer.ready.extend(positions.zip(payloads));
    }

    fn read_files<T>(
        &mut self,
        read: impl FnOnce(&mut LogReader, ListSegments<'_>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let shared = &self.shared;
        let next = self.buffer.next;
        let reader = self
            .reader
            .get_or_insert_with(|| LogReader::new(shared.storage.clone(), shared.id, next));
        let found = read(reader, &|| Ok(shared.published.lock().segments.clone()))?;
        if reader.next() > next {
            return Ok(found);
        }
        // The payloads were acknowledged, so they must be there.
        Err(match reader.segment() {
            Some(segment) => segment.damaged("zeroes where a frame is expected"),
            None => ReadError::Gap {
                expected: next,
                found: Position::ZERO,
            },
        })
    }
}

/// Where the next payloads are.
enum Source {
    /// No further payload has been written yet.
    Empty,
    /// The payloads were found in the cache of recent writes.
    Memory(Vec<Payload>),
    Files,
}

impl Tail for LiveTail {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        if self.buffer.ready.is_empty() {
            self.refill()?;
            self.live_at = self.shared.clock.now();
        }
        Ok(self.buffer.next_item())
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        if let Some(item) = self.poll()? {
            return Ok(Some(item));
        }
        let shared = Arc::clone(&self.shared);
        let mut published = shared.published.lock();
        let next = self.buffer.next;
        shared.grew.wait_while_for(
            &mut published,
            |published| published.end <= next && !published.is_closed,
            limit,
        );
        drop(published);
        self.poll()
    }

    fn poll_ready(&mut self, waker: &Waker) -> Poll<Option<TailItem>> {
        if self.buffer.ready.is_empty() {
            match self.locate_next(Some(waker)) {
                Ok(Source::Empty) => self.live_at = self.shared.clock.now(),
                Ok(Source::Memory(payloads)) => self.buffer_recent(payloads),
                Ok(Source::Files) | Err(_) => return Poll::Ready(None),
            }
        }
        self.buffer
            .next_item()
            .map_or(Poll::Pending, |item| Poll::Ready(Some(item)))
    }

    fn replay(&mut self, visit: &mut dyn FnMut(Position, Replayed<'_>)) -> Result<bool, ReadError> {
        if self.buffer.replay(visit) {
            return Ok(true);
        }
        match self.locate_next(None)? {
            Source::Empty => Ok(false),
            Source::Memory(payloads) => {
                self.buffer_recent(payloads);
                Ok(self.buffer.replay(visit))
            }
            Source::Files => {
                self.read_files(|reader, segments| reader.replay(segments, visit))?;
                self.buffer.advance_to(
                    self.reader
                        .as_ref()
                        .map_or(self.buffer.next, LogReader::next),
                );
                Ok(true)
            }
        }
    }

    fn live_at(&self) -> Tick {
        if self.shared.published.lock().is_closed {
            self.live_at
        } else {
            self.shared.clock.now()
        }
    }
}

/// Follows a log in a directory to which another process may write.
///
/// The tail only sees whole frames. Some of them may not be acknowledged yet; they stay visible
/// unless the machine itself fails.
#[derive(Debug)]
pub(super) struct DirectoryTail {
    storage: Arc<dyn Storage>,
    clock: Arc<dyn Clock>,
    reader: LogReader,
    buffer: ReadBuffer,
    live_at: Tick,
    /// A condition variable that is never notified. The tail waits on it with a timeout in order to
    /// sleep between polls.
    idle: (Mutex<()>, Condvar),
}

impl DirectoryTail {
    pub(super) fn new(
        storage: Arc<dyn Storage>,
        clock: Arc<dyn Clock>,
        log: LogId,
        from: Position,
    ) -> Result<Self, ReadError> {
        let next = from.max(Position::ZERO.next());
        let live_at = clock.now();
        let mut tail = Self {
            reader: LogReader::new(storage.clone(), log, next),
            storage,
            clock,
            buffer: ReadBuffer::new(next),
            live_at,
            idle: (Mutex::new(()), Condvar::new()),
        };
        tail.refill()?;
        Ok(tail)
    }

    fn refill(&mut self) -> Result<(), ReadError> {
        self.buffer.ready = self.read(|reader, segments| reader.read(segments))?;
        // A deleted file stays readable and looks like an idle log, even if another log has taken
        // its name. Opening the name again checks the id of the log.
        if self.buffer.ready.is_empty() && self.reader.close_removed_segment() {
            self.buffer.ready = self.read(|reader, segments| reader.read(segments))?;
        }
        Ok(())
    }

    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut LogReader, ListSegments<'_>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let storage = &*self.storage;
        let now = self.clock.now();
        let found = read(&mut self.reader, &|| directory::segments(storage));
        let found = found.map_err(|error| match (error, directory::list(storage)) {
            // A trim was interrupted. The missing entries are in the snapshot.
            (ReadError::Gap { found, .. }, Ok(listing))
                if listing.snapshots.last() >= Some(&found) =>
            {
                ReadError::Trimmed { horizon: found }
            }
            (error, _) => error,
        })?;
        self.live_at = now;
        Ok(found)
    }
}

impl Tail for DirectoryTail {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        if self.buffer.ready.is_empty() {
            self.refill()?;
        }
        Ok(self.buffer.next_item())
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        let deadline = self.clock.now().after(limit);
        loop {
            if let Some(item) = self.poll()? {
                return Ok(Some(item));
            }
            let remaining = deadline.since(self.clock.now());
            if remaining.is_zero() {
                return Ok(None);
            }
            let (lock, wake) = &self.idle;
            wake.wait_for(&mut lock.lock(), remaining.min(POLL_INTERVAL));
        }
    }

    fn replay(&mut self, visit: &mut dyn FnMut(Position, Replayed<'_>)) -> Result<bool, ReadError> {
        if self.buffer.replay(visit) {
            return Ok(true);
        }
        let has_payloads = self.read(|reader, segments| reader.replay(segments, visit))?;
        if has_payloads {
            self.buffer.advance_to(self.reader.next());
        }
        Ok(has_payloads)
    }

    fn live_at(&self) -> Tick {
        self.live_at
    }
}
