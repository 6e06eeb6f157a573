//! Follows a log: within the process that writes it, or from a process that only reads.

use super::directory;
use super::reader::{LogReader, Segments};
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

/// How often a process that only reads looks for new frames.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// The payloads that were read but not yet returned, and whether the reader was told that it has
/// caught up.
#[derive(Debug)]
struct Outbox {
    ready: VecDeque<(Position, Payload)>,
    next: Position,
    reported_caught_up: bool,
}

impl Outbox {
    fn new(next: Position) -> Self {
        Self {
            ready: VecDeque::new(),
            next,
            reported_caught_up: false,
        }
    }

    /// Passes on everything that is ready; false if nothing is.
    fn replay(&mut self, take: &mut dyn FnMut(Position, Replayed<'_>)) -> bool {
        let mut is_any = false;
        while let Some((position, payload)) = self.ready.pop_front() {
            take(position, Replayed::Payload(&payload));
            self.pass(position.next());
            is_any = true;
        }
        is_any
    }

    /// Notes that everything before `next` was returned.
    fn pass(&mut self, next: Position) {
        self.next = next;
        self.reported_caught_up = false;
    }

    /// The next item, if a payload is ready or the end is to be reported.
    fn item(&mut self) -> Option<TailItem> {
        if let Some((position, payload)) = self.ready.pop_front() {
            self.pass(position.next());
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
    outbox: Outbox,
    live_at: Tick,
}

impl LiveTail {
    pub(super) fn new(shared: Arc<Shared>, from: Position) -> Result<Self, ReadError> {
        let next = from.max(Position::ZERO.next());
        let live_at = shared.clock.now();
        let mut tail = Self {
            shared,
            reader: None,
            outbox: Outbox::new(next),
            live_at,
        };
        tail.refill()?;
        Ok(tail)
    }

    /// Finds out where the next payloads are. If there are none, the next one wakes `waker`.
    fn look(&self, waker: Option<&Waker>) -> Result<Source, ReadError> {
        let next = self.outbox.next;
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
        Ok(Source::Nowhere)
    }

    /// Reads the next payloads, from memory or from files.
    fn refill(&mut self) -> Result<(), ReadError> {
        match self.look(None)? {
            Source::Nowhere => {}
            Source::Memory(payloads) => self.recall(payloads),
            Source::Files => {
                let read = |reader: &mut LogReader, segments: Segments<'_>| reader.read(segments);
                self.outbox.ready = self.read_files(read)?;
            }
        }
        Ok(())
    }

    fn recall(&mut self, payloads: Vec<Payload>) {
        self.reader = None;
        let positions = (self.outbox.next.get()..).map(Position::new);
        self.outbox.ready.extend(positions.zip(payloads));
    }

    fn read_files<T>(
        &mut self,
        read: impl FnOnce(&mut LogReader, Segments<'_>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let (shared, next) = (&self.shared, self.outbox.next);
        let reader = self
            .reader
            .get_or_insert_with(|| LogReader::new(shared.storage.clone(), shared.id, next));
        let found = read(reader, &|| Ok(shared.published.lock().segments.clone()))?;
        if reader.next() > next {
            return Ok(found);
        }
        // The payloads were acknowledged, so they must be there.
        Err(match reader.segment() {
            Some(segment) => segment.damaged("zeroes in the place of a frame"),
            None => ReadError::Gap {
                expected: next,
                found: Position::ZERO,
            },
        })
    }
}

/// Where the next payloads are.
enum Source {
    /// There are none yet.
    Nowhere,
    /// In memory.
    Memory(Vec<Payload>),
    Files,
}

impl Tail for LiveTail {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        if self.outbox.ready.is_empty() {
            self.refill()?;
            self.live_at = self.shared.clock.now();
        }
        Ok(self.outbox.item())
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        if let Some(item) = self.poll()? {
            return Ok(Some(item));
        }
        let shared = Arc::clone(&self.shared);
        let mut published = shared.published.lock();
        let next = self.outbox.next;
        shared.grew.wait_while_for(
            &mut published,
            |published| published.end <= next && !published.is_closed,
            limit,
        );
        drop(published);
        self.poll()
    }

    fn poll_ready(&mut self, waker: &Waker) -> Poll<Option<TailItem>> {
        if self.outbox.ready.is_empty() {
            match self.look(Some(waker)) {
                Ok(Source::Nowhere) => self.live_at = self.shared.clock.now(),
                Ok(Source::Memory(payloads)) => self.recall(payloads),
                Ok(Source::Files) | Err(_) => return Poll::Ready(None),
            }
        }
        self.outbox
            .item()
            .map_or(Poll::Pending, |item| Poll::Ready(Some(item)))
    }

    fn replay(&mut self, take: &mut dyn FnMut(Position, Replayed<'_>)) -> Result<bool, ReadError> {
        if self.outbox.replay(take) {
            return Ok(true);
        }
        match self.look(None)? {
            Source::Nowhere => Ok(false),
            Source::Memory(payloads) => {
                self.recall(payloads);
                Ok(self.outbox.replay(take))
            }
            Source::Files => {
                self.read_files(|reader, segments| reader.replay(segments, take))?;
                self.outbox.pass(
                    self.reader
                        .as_ref()
                        .map_or(self.outbox.next, LogReader::next),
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
/// It only sees whole frames. Some of them may not be acknowledged yet; they stay visible unless
/// the machine itself fails.
#[derive(Debug)]
pub(super) struct DirectoryTail {
    storage: Arc<dyn Storage>,
    clock: Arc<dyn Clock>,
    reader: LogReader,
    outbox: Outbox,
    live_at: Tick,
    /// No other thread uses them. This tail waits on them with a limit to let time pass.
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
            outbox: Outbox::new(next),
            live_at,
            idle: (Mutex::new(()), Condvar::new()),
        };
        tail.refill()?;
        Ok(tail)
    }

    fn refill(&mut self) -> Result<(), ReadError> {
        self.outbox.ready = self.read(|reader, segments| reader.read(segments))?;
        Ok(())
    }

    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut LogReader, Segments<'_>) -> Result<T, ReadError>,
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
        if self.outbox.ready.is_empty() {
            self.refill()?;
        }
        Ok(self.outbox.item())
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        let until = self.clock.now().after(limit);
        loop {
            if let Some(item) = self.poll()? {
                return Ok(Some(item));
            }
            let left = until.since(self.clock.now());
            if left.is_zero() {
                return Ok(None);
            }
            let (lock, wake) = &self.idle;
            wake.wait_for(&mut lock.lock(), left.min(LOOK_INTERVAL));
        }
    }

    fn replay(&mut self, take: &mut dyn FnMut(Position, Replayed<'_>)) -> Result<bool, ReadError> {
        if self.outbox.replay(take) {
            return Ok(true);
        }
        let is_any = self.read(|reader, segments| reader.replay(segments, take))?;
        if is_any {
            self.outbox.pass(self.reader.next());
        }
        Ok(is_any)
    }

    fn live_at(&self) -> Tick {
        self.live_at
    }
}
