//! A log on a server for a process that runs the whole cluster, such as a simulation or a copy. The
//! process writes the membership records itself, and reads its own writes without delay.

use super::{
    Append, AppendError, AppendResult, Appended, EventLog, Limits, Member, MemberLog, ReadError,
    SnapshotError, SnapshotSink, SnapshotSource, Tail, TailItem, TrimError,
};
use crate::clock::Tick;
use crate::ids::{Epoch, LogId, Position};
use crate::pending::{self, Pending};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long the server may take to deliver what it has acknowledged.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Wraps a server's log as a [`MemberLog`] for a process that is its only writer. Appends block
/// until they complete, and `write_member` writes the membership records.
pub fn member_log(
    log: Arc<dyn EventLog>,
    write_member: impl Fn(Member) -> Result<Position, AppendError> + Send + Sync + 'static,
) -> Arc<dyn MemberLog> {
    Arc::new(ExclusiveLog {
        log,
        write_member: Box::new(write_member),
        written: Arc::default(),
    })
}

/// A log whose appends are complete when they return.
struct ExclusiveLog {
    log: Arc<dyn EventLog>,
    write_member: Box<dyn Fn(Member) -> Result<Position, AppendError> + Send + Sync>,
    /// The last position that was written through this log.
    written: Arc<AtomicU64>,
}

impl fmt::Debug for ExclusiveLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ExclusiveLog").field(&self.log).finish()
    }
}

impl ExclusiveLog {
    /// Waits for the result, and records its position for readers.
    fn wait_for_append(&self, result: Pending<AppendResult>) -> Pending<AppendResult> {
        if let Ok(Ok(Appended { position, .. })) = result.wait() {
            self.written.fetch_max(position.get(), Ordering::AcqRel);
        }
        result
    }
}

// `is_on_server` is not forwarded, because this wrapper makes a server behave like an embedded log:
// its tails already wait for what was written, and no live cluster needs a history from it. Neither
// engine implements `prepare_snapshot`.
impl EventLog for ExclusiveLog {
    fn id(&self) -> LogId {
        self.log.id()
    }

    fn limits(&self) -> Limits {
        self.log.limits()
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        self.wait_for_append(self.log.append(append))
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        Ok(Box::new(ExclusiveTail {
            tail: self.log.tail(from)?,
            next: from,
            written: Arc::clone(&self.written),
        }))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        self.log.snapshot()
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        self.log.put_snapshot(horizon, epoch)
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        self.log.trim(horizon)
    }
}

impl MemberLog for ExclusiveLog {
    fn append_member(&self, member: Member) -> Pending<AppendResult> {
        let written = (self.write_member)(member).map(|position| Appended {
            position,
            already: false,
        });
        self.wait_for_append(pending::ready(written))
    }
}

/// A tail that blocks until the server has delivered everything written through its
/// [`ExclusiveLog`].
#[derive(Debug)]
struct ExclusiveTail {
    tail: Box<dyn Tail>,
    next: Position,
    written: Arc<AtomicU64>,
}

impl Tail for ExclusiveTail {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        self.next(Duration::ZERO)
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        loop {
            let written = self.written.load(Ordering::Acquire);
            let is_behind = self.next.get() <= written;
            let limit = if is_behind { DELIVERY_TIMEOUT } else { limit };
            let item = self.tail.next(limit)?;
            match &item {
                // The server sent this `CaughtUp` before the last entries were written.
                Some(TailItem::CaughtUp { next }) if next.get() <= written => {}
                Some(item) => {
                    self.next = item.next();
                    return Ok(Some(item.clone()));
                }
                None => return Ok(None),
            }
        }
    }

    fn live_at(&self) -> Tick {
        self.tail.live_at()
    }
}
