//! The event log: a totally ordered sequence of entries, and the interface that every engine
//! implements.
//!
//! A log stores entries without validating them, and treats a snapshot as opaque blocks. The
//! [table view](crate::table) gives both their meaning. Use this module to read raw entries or to build
//! an engine. To write transitions, start with [`OwnershipLog`](crate::OwnershipLog).
//!
//! | type | purpose |
//! | --- | --- |
//! | [`EventLog`] | the interface of every engine: append, read, store a snapshot and trim |
//! | [`FileLog`](file::FileLog) | a durable log in a directory, with one writing process |
//! | [`MemoryLog`] | a log in memory |
//! | [`Append`] | an [`Entry`] to write, and the [`Guard`] under which it is accepted |
//! | [`Tail`] | reads each [`Payload`] from a position on, and follows the log |
//!
//! # Examples
//!
//! Read the entries that another handle has written:
//!
//! ```
//! use deedbook::log::{EventLog, Payload, TailItem, file::FileLog};
//! use deedbook::{OwnershipLog, Position};
//!
//! # let directory = tempfile::tempdir()?;
//! # let directory = directory.path();
//! let mut writer = OwnershipLog::open(directory)?;
//! writer.auto_compact();
//! let bundles = writer.ensure_namespace(&"acme/orders".parse()?, None)?;
//! writer.assign(&bundles[0], &"red".parse()?)?;
//!
//! let log = FileLog::open_read_only(directory)?;
//! let mut tail = log.tail(Position::new(1))?;
//! let mut transitions = 0;
//! while let Some(TailItem::Payload { position, payload }) = tail.poll()? {
//!     if let Payload::Entry(entry) = payload {
//!         println!("{position}: {:?}", entry.body);
//!         transitions += entry.changes().len();
//!     }
//! }
//! assert_eq!(transitions, 2); // Assigning and Owned
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod batch;
pub mod codec;
mod error;
#[doc(hidden)]
pub mod exclusive;
pub mod file;
mod member;
mod memory;
mod metadata;
mod read_ahead;
mod replayed;
#[doc(hidden)]
pub mod sealed;
mod stored;
mod wakers;

pub use batch::AppendResults;
#[deprecated(note = "renamed to `AppendRefused`")]
#[doc(hidden)]
pub use error::AppendRefused as Refusal;
#[deprecated(note = "renamed to `Indeterminate`")]
#[doc(hidden)]
pub use error::Indeterminate as Doubt;
pub use error::{AppendError, AppendRefused, Indeterminate, ReadError, SnapshotError, TrimError};
pub use member::{Leader, Member, MemberInfo, Members, SessionEnd};
pub use memory::MemoryLog;
pub(crate) use metadata::Metadata;
pub(crate) use read_ahead::ReadAhead;
pub use replayed::{Entries, Replayed, ReplayedEntry};
pub(crate) use stored::{StoredName, StoredState};

use crate::clock::Tick;
use crate::ids::{Epoch, LogId, Position, SessionToken};
use crate::pending::{self, Pending};
use crate::state::Entry;
use std::fmt::Debug;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// The maximum size of an encoded entry, in bytes, on every engine.
pub const ENTRY_BYTES_MAX: usize = 1 << 20;

/// A record of the log: an entry of a broker or, on engines that keep the members in the log, a
/// membership record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// An entry.
    Entry(Arc<Entry>),
    /// A member joined, left, or was elected.
    Member(Member),
}

/// The input of [`EventLog::append`].
#[derive(Clone, Debug)]
pub struct Append {
    /// The entry. Its [`id`](Entry::id) identifies a retried append.
    pub entry: Arc<Entry>,
    /// The condition that the engine checks before it accepts the entry.
    pub guard: Guard,
}

/// The condition under which an append is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guard {
    /// None.
    None,
    /// The session is still alive.
    Session(SessionToken),
    /// The epoch is still the leader's.
    Epoch(Epoch),
}

impl Guard {
    /// Whether the condition is met.
    pub(crate) fn holds(self, members: &Members) -> bool {
        match self {
            Self::None => true,
            Self::Session(session) => members.is_alive(session),
            Self::Epoch(epoch) => members.leader().is_some_and(|leader| leader.epoch == epoch),
        }
    }
}

/// A successful append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The position of the entry.
    pub position: Position,
    /// Whether an earlier attempt had written it.
    pub already: bool,
}

/// The result of an append. `Err(Unknown)` and an abandoned result both mean: append the same entry
/// again.
pub type AppendResult = Result<Appended, AppendError>;

/// The capabilities and limits of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of an encoded entry, in bytes.
    pub entry_bytes_max: usize,
    /// The minimum session TTL.
    pub session_ttl_min: Duration,
    /// Whether positions follow each other without gaps.
    pub contiguous: bool,
    /// Whether the engine itself refuses an append if its guard does not hold.
    pub guards: bool,
    /// Whether the log holds the membership records.
    pub members_in_order: bool,
}

impl Limits {
    /// The limits of the engines that run in the process of their brokers.
    const EMBEDDED: Self = Self {
        entry_bytes_max: ENTRY_BYTES_MAX,
        session_ttl_min: Duration::ZERO,
        contiguous: true,
        guards: true,
        members_in_order: true,
    };
}

/// An item of a tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TailItem {
    /// A payload and its position.
    Payload {
        /// Its position.
        position: Position,
        /// The payload.
        payload: Payload,
    },
    /// The reader has read everything that was in the log at the time of its request. The next
    /// position to read is `next` or later. For a log on a server, this is guaranteed only for the
    /// first such item after opening: later ones describe the log as it was when the server sent
    /// them.
    CaughtUp {
        /// The next position to read.
        next: Position,
    },
}

impl TailItem {
    /// The next position to read after it.
    #[must_use]
    pub const fn next(&self) -> Position {
        match self {
            Self::Payload { position, .. } => position.next(),
            Self::CaughtUp { next } => *next,
        }
    }
}

/// A totally ordered, append-only log of entries, shared by a cluster.
///
/// An implementation must:
///
/// - give each accepted entry a position greater than all before it, and never reuse a position;
/// - acknowledge an append only once the entry is as durable as the engine guarantees;
/// - accept an entry with a given [`id`](Entry::id) only once while it is retained, and answer a
///   retried append with the original position;
/// - refuse an append whose guard does not hold, if [`Limits::guards`] is set;
/// - show every reader the same payloads at the same positions, in order, without omissions above
///   the horizon;
/// - only move the horizon forward, and trim nothing above it.
pub trait EventLog: Send + Sync + Debug {
    /// The id of the log's history.
    fn id(&self) -> LogId;

    /// The capabilities and limits of this engine.
    fn limits(&self) -> Limits;

    /// Whether the log is on a server that keeps nothing below the horizon, as on PostgreSQL and
    /// etcd. It has these effects:
    ///
    /// - A leader leaves the [newest changes](crate::compactor::Policy::changes_kept) after its
    ///   snapshots.
    /// - A leader also calls [`trim`](Self::trim) while the log is quiet.
    /// - A new broker waits for the existing entries, so that it does not take them for current
    ///   events.
    /// - A replay keeps its [`Tail`] after a failed read, instead of opening another. So after
    ///   [`ReadError::Unavailable`], the tail must reconnect by itself and continue where it was.
    ///
    /// The default is `false`. A wrapper around another log should forward the call.
    fn is_on_server(&self) -> bool {
        false
    }

    /// Submits an entry and returns immediately.
    fn append(&self, append: Append) -> Pending<AppendResult>;

    /// Submits many entries and returns their results together, in order. The batch is not atomic:
    /// each entry is treated as by [`append`](Self::append). The embedded engines write them in
    /// this order; others may not.
    ///
    /// On the file log this is much faster than single appends. It refuses the whole batch as
    /// [busy](AppendRefused::Busy) if more than [`file::PENDING_APPENDS_MAX`] appends would be
    /// queued.
    fn append_batch(&self, appends: Vec<Append>) -> Pending<AppendResults> {
        let parts = appends.into_iter().map(|append| self.append(append));
        pending::join(parts.collect(), Err(Indeterminate::NoAnswer.into()))
    }

    /// Reads from position `from` and follows the log.
    ///
    /// # Errors
    ///
    /// [`ReadError::Trimmed`] if `from` is below the retained part: load the snapshot, apply the
    /// difference, and continue at its horizon. After any other error, stop and report it.
    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError>;

    /// The newest snapshot, if there is one.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if it cannot be read.
    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError>;

    /// Announces a snapshot of the current end of the log. An engine that stores entries in large
    /// units can start a new one now, and return its first position. The compactor then reads at
    /// least that far, so that readers of the snapshot need no earlier unit. May block on I/O.
    ///
    /// The default does nothing. A wrapper around another log should forward the call.
    fn prepare_snapshot(&self) -> Option<Position> {
        None
    }

    /// Starts a snapshot of everything below `horizon`, on behalf of the leader of `epoch`. No part
    /// of it is visible until it is committed.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if `horizon` is not above the current one, or there is no space.
    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError>;

    /// Allows the engine to remove everything below `horizon`. The engine's settings decide how
    /// much of it stays, for history and for slow readers.
    ///
    /// # Errors
    ///
    /// [`TrimError`] if `horizon` lies above that of the committed snapshot.
    fn trim(&self, horizon: Position) -> Result<(), TrimError>;
}

/// A log that holds its own membership records: the embedded engines.
pub trait MemberLog: EventLog {
    /// Submits a membership record. Its position is the token or the epoch that it issues.
    fn append_member(&self, member: Member) -> Pending<AppendResult>;
}

/// A reader that follows a log.
pub trait Tail: Send + Debug {
    /// Returns the next item, if one is available. After the last payload it returns
    /// [`TailItem::CaughtUp`] once, and again after each later series of payloads.
    ///
    /// # Errors
    ///
    /// [`ReadError`]. Nothing is skipped: a later call fails in the same way, unless a
    /// [server](EventLog::is_on_server) has become available again.
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError>;

    /// Waits for the next item, with the timeout `limit`.
    ///
    /// # Errors
    ///
    /// As [`Tail::poll`].
    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError>;

    /// Returns the next item if it is in memory, without blocking. Returns `Pending` if there is no
    /// item: the log wakes `waker` when it grows or closes, without holding any of its locks.
    /// Returns `Ready(None)` if [`Tail::next`] must be called instead, including for errors.
    /// Implementing it saves a broker one context switch per entry.
    fn poll_ready(&mut self, waker: &Waker) -> Poll<Option<TailItem>> {
        let _ = waker;
        Poll::Ready(None)
    }

    /// Passes some of the next payloads to `take` by reference, for readers that keep none of them.
    /// Returns false if [`Tail::poll`] must be called instead. Implement it if payloads by
    /// reference cost less than owned ones.
    ///
    /// # Errors
    ///
    /// As [`Tail::poll`]. The payloads that were passed before the error count as read.
    fn replay(&mut self, take: &mut dyn FnMut(Position, Replayed<'_>)) -> Result<bool, ReadError> {
        let _ = take;
        Ok(false)
    }

    /// When this reader's connection to the log was last confirmed, by the log's clock.
    fn live_at(&self) -> Tick;
}

/// A snapshot that is being read.
pub trait SnapshotSource: Send + Debug {
    /// The next position to read after it.
    fn horizon(&self) -> Position;

    /// Returns the next block as it was written, or `None` after the last one. May block on disk or
    /// network I/O.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if a block is damaged or cannot be read.
    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError>;
}

/// A snapshot that is being written. Dropping it without [`commit`](SnapshotSink::commit) removes
/// it.
pub trait SnapshotSink: Send + Debug {
    /// Writes the next block. May block on disk or network I/O.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if it cannot be written.
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError>;

    /// Publishes it as the newest snapshot, atomically and durably.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if a newer one was committed in the meantime, or the epoch has ended. The
    /// horizon never decreases.
    fn commit(self: Box<Self>) -> Result<(), SnapshotError>;
}
