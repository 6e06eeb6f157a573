//! A log in memory: for tests, for simulations, and for clusters that live in a single process.

use super::codec;
use super::wakers::Wakers;
use super::{
    Append, AppendError, AppendRefused, AppendResult, Appended, EventLog, Guard, Limits, Member,
    MemberLog, Members, Payload, ReadError, SnapshotError, SnapshotSink, SnapshotSource, Tail,
    TailItem, TrimError,
};
use crate::clock::{Clock, Tick};
use crate::ids::{EntryId, Epoch, LogId, Position, Shrinking};
use crate::pending::{self, Pending};
use crate::sync::{Condvar, Mutex};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// A log in memory. Clones are handles to the same log.
///
/// # Examples
///
/// ```
/// use deedbook::clock::BootClock;
/// use deedbook::ids::{LogId, Position};
/// use deedbook::log::{EventLog, Member, MemberLog, MemoryLog};
/// use std::sync::Arc;
///
/// let log = MemoryLog::new(LogId::new(1), Arc::new(BootClock));
/// let joined = log.append_member(Member::Joined { broker: "b:1".parse().unwrap() });
/// assert_eq!(joined.wait().unwrap().unwrap().position, Position::new(1));
/// ```
#[derive(Clone, Debug)]
pub struct MemoryLog {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    id: LogId,
    clock: Arc<dyn Clock>,
    /// Guards the whole content of the log. No other lock is taken while it is held.
    inner: Mutex<Inner>,
    grew: Condvar,
}

#[derive(Debug)]
struct Inner {
    /// The position of the first retained payload. The others follow without a gap.
    first: Position,
    payloads: Shrinking<VecDeque<Payload>>,
    ids: Shrinking<HashMap<EntryId, Position>>,
    members: Members,
    snapshot: Option<Snapshot>,
    wakers: Wakers,
}

#[derive(Clone, Debug)]
struct Snapshot {
    horizon: Position,
    blocks: Arc<Vec<Vec<u8>>>,
}

impl MemoryLog {
    /// Creates an empty log with the given ID and clock.
    #[must_use]
    pub fn new(id: LogId, clock: Arc<dyn Clock>) -> Self {
        let inner = Inner {
            first: Position::ZERO.next(),
            payloads: Shrinking::default(),
            ids: Shrinking::default(),
            members: Members::default(),
            snapshot: None,
            wakers: Wakers::default(),
        };
        let shared = Shared {
            id,
            clock,
            inner: Mutex::new(inner),
            grew: Condvar::new(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// The next position to be written.
    #[must_use]
    pub fn end(&self) -> Position {
        self.shared.inner.lock().end()
    }

    fn submit(&self, payload: Payload, guard: Guard) -> AppendResult {
        codec::check(&payload).map_err(AppendRefused::not_encoded)?;
        let mut inner = self.shared.inner.lock();
        let appended = inner.append(payload, guard)?;
        let wakers = std::mem::take(&mut inner.wakers);
        drop(inner);
        self.shared.grew.notify_all();
        wakers.wake();
        Ok(appended)
    }
}

impl Inner {
    fn end(&self) -> Position {
        let count = u64::try_from(self.payloads.len()).unwrap_or(u64::MAX);
        Position::new(self.first.get() + count)
    }

    fn horizon(&self) -> Position {
        self.snapshot
            .as_ref()
            .map_or(Position::ZERO, |snapshot| snapshot.horizon)
    }

    fn append(&mut self, payload: Payload, guard: Guard) -> Result<Appended, AppendError> {
        let position = self.end();
        if let Payload::Entry(entry) = &payload
            && let Some(&position) = self.ids.get(&entry.id())
        {
            return Ok(Appended {
                position,
                already: true,
            });
        }
        if !guard.holds(&self.members) {
            return Err(AppendRefused::Fenced.into());
        }
        match &payload {
            Payload::Entry(entry) => _ = self.ids.insert(entry.id(), position),
            Payload::Member(member) => self.members.apply(position, member),
        }
        self.payloads.push_back(payload);
        Ok(Appended {
            position,
            already: false,
        })
    }

    fn get(&self, position: Position) -> Option<&Payload> {
        let index = position.get().checked_sub(self.first.get())?;
        self.payloads.get(usize::try_from(index).ok()?)
    }
}

impl EventLog for MemoryLog {
    fn id(&self) -> LogId {
        self.shared.id
    }

    fn limits(&self) -> Limits {
        Limits::EMBEDDED
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        pending::ready(self.submit(Payload::Entry(append.entry), append.guard))
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        let next = from.max(Position::ZERO.next());
        let first = self.shared.inner.lock().first;
        if next < first {
            return Err(ReadError::Trimmed { horizon: first });
        }
        let log = Arc::clone(&self.shared);
        Ok(Box::new(MemoryTail {
            log,
            next,
            reported_caught_up: false,
        }))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        let snapshot = self.shared.inner.lock().snapshot.clone();
        Ok(snapshot.map(|snapshot| {
            Box::new(MemorySnapshotSource { snapshot, next: 0 }) as Box<dyn SnapshotSource>
        }))
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        self.shared.inner.lock().may_commit(horizon, epoch)?;
        let log = Arc::clone(&self.shared);
        Ok(Box::new(MemorySnapshotSink {
            log,
            horizon,
            epoch,
            blocks: Vec::new(),
        }))
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        let mut inner = self.shared.inner.lock();
        let committed = inner.horizon();
        if horizon > committed {
            return Err(TrimError::BeyondSnapshot {
                wanted: horizon,
                committed,
            });
        }
        while inner.first < horizon && inner.payloads.pop_front().is_some() {
            inner.first = inner.first.next();
        }
        inner.ids.retain(|_, position| *position >= horizon);
        Ok(())
    }
}

impl MemberLog for MemoryLog {
    fn append_member(&self, member: Member) -> Pending<AppendResult> {
        pending::ready(self.submit(Payload::Member(member), Guard::None))
    }
}

impl Inner {
    fn may_commit(&self, horizon: Position, epoch: Epoch) -> Result<(), SnapshotError> {
        if self
            .members
            .leader()
            .is_none_or(|leader| leader.epoch != epoch)
        {
            return Err(SnapshotError::Fenced);
        }
        let committed = self.horizon();
        if horizon <= committed {
            return Err(SnapshotError::Stale {
                wanted: horizon,
                committed,
            });
        }
        if horizon > self.end() {
            return Err(SnapshotError::BeyondEnd {
                wanted: horizon,
                end: self.end(),
            });
        }
        Ok(())
    }
}

#[derive(Debug)]
struct MemoryTail {
    log: Arc<Shared>,
    next: Position,
    reported_caught_up: bool,
}

impl MemoryTail {
    fn read(&mut self, inner: &Inner) -> Result<Option<TailItem>, ReadError> {
        if self.next < inner.first {
            return Err(ReadError::Trimmed {
                horizon: inner.first,
            });
        }
        if let Some(payload) = inner.get(self.next) {
            let item = TailItem::Payload {
                position: self.next,
                payload: payload.clone(),
            };
            self.next = self.next.next();
            self.reported_caught_up = false;
            return Ok(Some(item));
        }
        if self.reported_caught_up {
            return Ok(None);
        }
        self.reported_caught_up = true;
        Ok(Some(TailItem::CaughtUp { next: self.next }))
    }
}

impl Tail for MemoryTail {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        let log = Arc::clone(&self.log);
        self.read(&log.inner.lock())
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        let log = Arc::clone(&self.log);
        let mut inner = log.inner.lock();
        if let Some(item) = self.read(&inner)? {
            return Ok(Some(item));
        }
        // A notification may be for an entry that was read already.
        let is_idle = |inner: &mut Inner| inner.end() <= self.next;
        log.grew.wait_while_for(&mut inner, is_idle, limit);
        self.read(&inner)
    }

    fn poll_ready(&mut self, waker: &Waker) -> Poll<Option<TailItem>> {
        let log = Arc::clone(&self.log);
        let mut inner = log.inner.lock();
        let Some(item) = self.read(&inner).transpose() else {
            inner.wakers.add(waker);
            return Poll::Pending;
        };
        Poll::Ready(item.ok())
    }

    fn live_at(&self) -> Tick {
        self.log.clock.now()
    }
}

#[derive(Debug)]
struct MemorySnapshotSource {
    snapshot: Snapshot,
    next: usize,
}

impl SnapshotSource for MemorySnapshotSource {
    fn horizon(&self) -> Position {
        self.snapshot.horizon
    }

    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        let block = self.snapshot.blocks.get(self.next).cloned();
        self.next += 1;
        Ok(block)
    }
}

#[derive(Debug)]
struct MemorySnapshotSink {
    log: Arc<Shared>,
    horizon: Position,
    epoch: Epoch,
    blocks: Vec<Vec<u8>>,
}

impl SnapshotSink for MemorySnapshotSink {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        self.blocks.push(block.to_vec());
        Ok(())
    }

    fn commit(self: Box<Self>) -> Result<(), SnapshotError> {
        let mut inner = self.log.inner.lock();
        inner.may_commit(self.horizon, self.epoch)?;
        inner.snapshot = Some(Snapshot {
            horizon: self.horizon,
            blocks: Arc::new(self.blocks),
        });
        Ok(())
    }
}
