//! The event log: one total order of entries, and the interface that every engine implements.
//!
//! Snapshots, the table view and the protocol build on it. It knows entries, but nothing else of
//! the layers above. To it a snapshot is a series of opaque blocks with a horizon.

mod batch;
pub mod codec;
mod error;
pub mod file;
mod member;
mod memory;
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

/// The largest encoded entry, in bytes, on every engine.
pub const ENTRY_BYTES_MAX: usize = 1 << 20;

/// A record of the log: an entry of a broker or, on engines that keep the members in the log, a
/// membership record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// An entry.
    Entry(Arc<Entry>),
    /// A member came, left, or was elected.
    Member(Member),
}

/// The input of [`EventLog::append`].
#[derive(Clone, Debug)]
pub struct Append {
    /// The entry. Its [`id`](Entry::id) identifies a repeated append.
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

/// The abilities and limits of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest encoded entry, in bytes.
    pub entry_bytes_max: usize,
    /// The shortest time to live of a session.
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
    /// The reader has read everything that was in the log when it asked. The next position to read
    /// is `next` or a later one. If the log is on a server, only the first such item after opening
    /// is that strict: later ones describe the log as it was when the server sent them.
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
/// - give each accepted entry a position greater than all before it, and never use a position
///   twice;
/// - answer an append only once the entry will survive what the engine promises to survive;
/// - accept an entry with a known [`id`](Entry::id) only once while it is retained, and answer a
///   repeated append with the first position;
/// - refuse an append whose guard does not hold, if [`Limits::guards`] is set;
/// - show every reader the same payloads at the same positions, in order, without omissions above
///   the horizon;
/// - only move the horizon forward, and trim nothing above it.
pub trait EventLog: Send + Sync + Debug {
    /// The id of the log's history.
    fn id(&self) -> LogId;

    /// The abilities and limits of this engine.
    fn limits(&self) -> Limits;

    /// Submits an entry and returns immediately.
    fn append(&self, append: Append) -> Pending<AppendResult>;

    /// Submits many entries with one answer: the result of each, in their order. Each entry counts
    /// on its own, as after [`append`](Self::append). The embedded engines write them in this
    /// order; others may not.
    ///
    /// The log in files does this much faster than single appends. It refuses all of them as
    /// [busy](AppendRefused::Busy) if more than [`file::PENDING_APPENDS_MAX`] would wait.
    fn append_batch(&self, appends: Vec<Append>) -> Pending<AppendResults> {
        let parts = appends.into_iter().map(|append| self.append(append));
        pending::join(parts.collect(), Err(Indeterminate::NoAnswer.into()))
    }

    /// Reads from position `from` on, and follows the log.
    ///
    /// # Errors
    ///
    /// [`ReadError::Trimmed`] if `from` lies below the retained part: load the snapshot, use its
    /// difference, continue at its horizon. After any other error stop and report it.
    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError>;

    /// The newest snapshot, if there is one.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if it cannot be read.
    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError>;

    /// Begins a snapshot of everything below `horizon`, in the name of the leader of `epoch`. No
    /// part of it is visible until it is committed.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if `horizon` is not above the current one, or there is no room.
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
    /// The next item, if there is one now. After the last payload it returns [`TailItem::CaughtUp`]
    /// once, and again after each later series of payloads.
    ///
    /// # Errors
    ///
    /// [`ReadError`]. Nothing is skipped: a later call fails in the same way.
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError>;

    /// Waits for the next item, but no longer than `limit`.
    ///
    /// # Errors
    ///
    /// As [`Tail::poll`].
    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError>;

    /// The next item if it is in memory; never waits. `Pending` if there is no item: the log wakes
    /// `waker` when it grows or closes, and holds none of its locks meanwhile. `Ready(None)` if
    /// [`Tail::next`] must be called instead, also for errors. Implement it to save a broker a
    /// switch of threads for each entry.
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

    /// When this reader last had proof of its connection to the log, by the clock of the log.
    fn live_at(&self) -> Tick;
}

/// A snapshot that is being read.
pub trait SnapshotSource: Send + Debug {
    /// The next position to read after it.
    fn horizon(&self) -> Position;

    /// The next block, as it was written. None after the last one. May wait for the disk or the
    /// network.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if a block is damaged or cannot be read.
    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError>;
}

/// A snapshot that is being written. Dropping it without [`commit`](SnapshotSink::commit) removes
/// it.
pub trait SnapshotSink: Send + Debug {
    /// Writes the next block. May wait for the disk or the network.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if it cannot be written.
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError>;

    /// Makes it the newest snapshot, durably and in one step.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if a newer one was committed meanwhile, or the epoch is over. The horizon
    /// never moves back.
    fn commit(self: Box<Self>) -> Result<(), SnapshotError>;
}
