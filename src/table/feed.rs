//! Reads a log for a table: snapshots where entries were trimmed, entries everywhere else.
//!
//! In a long replay, a second thread reads and decodes while the caller applies the entries. The
//! thread lives for only one call of `Feed::replay`, so nothing runs between the steps of a
//! compaction, and simulations stay deterministic. A broker's compactor does not use it on a
//! machine with two cores, where it would delay appends.

use super::continuity::{Break, Continuity};
use super::error::Error;
use super::fold::{OnChange, ReplayState, Table, Tally};
use super::rows::SlotHints;
use crate::clock::{BootClock, Clock, Tick};
use crate::ids::{BundleId, Position, SessionToken};
use crate::log::{
    EventLog, Member, Payload, ReadAhead, ReadError, Replayed, SnapshotError, SnapshotSink, Tail,
    TailItem,
};
use crate::snapshot::{self, BLOCK_BYTES, Snapshot, Writer};
use crate::state::Row;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// The maximum number of snapshots that one read tries to load, if each is replaced before it is
/// complete.
const LOAD_ATTEMPTS_MAX: usize = 4;

impl Table {
    /// Loads and fully validates the table of a snapshot.
    ///
    /// # Errors
    ///
    /// [`Error`] if the snapshot is damaged, unfinished or newer than this library, or if it
    /// contradicts itself.
    pub fn load(snapshot: Snapshot) -> Result<Self, Error> {
        let Snapshot {
            horizon,
            facts,
            mut rows,
        } = snapshot;
        // Rows are streamed into the table. If one cannot be read, the table will also find a gap
        // in its keys, but the read error is the cause to report.
        let mut failure = None;
        let valid_rows = std::iter::from_fn(|| match rows.next()? {
            Ok(row) => Some(row),
            Err(error) => {
                failure = Some(error);
                None
            }
        });
        let table = Self::from_snapshot(horizon, facts, valid_rows);
        match failure {
            Some(error) => Err(error.into()),
            None => table?
                .with_attempts(rows.take_attempts())?
                .with_offers(rows.into_offers()),
        }
    }

    /// Writes and commits the table as a snapshot in one call. `horizon` must be that of the sink,
    /// and may lie beyond the table's position.
    ///
    /// Unlike a snapshot that is built from [`facts`](Self::facts) and [`rows`](Self::rows), it
    /// includes the history of failures, by which brokers are chosen.
    ///
    /// # Errors
    ///
    /// [`snapshot::Error`] if the snapshot cannot be written or committed.
    pub fn save(
        &self,
        sink: Box<dyn SnapshotSink>,
        horizon: Position,
    ) -> Result<(), snapshot::Error> {
        let mut writer = self.begin_snapshot(sink, horizon, BLOCK_BYTES)?;
        for (bundle, row) in self.stored().rows_after(None) {
            writer.write_row(bundle, row)?;
        }
        Ok(self.seal_snapshot(writer)?.commit()?)
    }

    /// Starts a snapshot of this table with its metadata and retry state, and returns the writer
    /// for the rows.
    pub(crate) fn begin_snapshot(
        &self,
        sink: Box<dyn SnapshotSink>,
        horizon: Position,
        block_bytes: usize,
    ) -> Result<Writer, snapshot::Error> {
        let mut writer = Writer::begin(sink, horizon, self.facts(), block_bytes)?;
        writer.add_attempts(self.attempts(), self.row_count());
        Ok(writer)
    }

    /// Completes a snapshot whose rows are written: adds the offers, and seals it for the commit.
    pub(crate) fn seal_snapshot(
        &self,
        mut writer: Writer,
    ) -> Result<snapshot::Sealed, snapshot::Error> {
        writer.write_offers(self.stored().offers())?;
        writer.seal()
    }
}

/// An item of a [`Feed`].
#[derive(Debug)]
pub enum FeedItem {
    /// The table at the horizon of a snapshot. The entries below it were trimmed: continue from
    /// this table.
    Jump(Box<Table>),
    /// The next record of the log, or the report that the reader has caught up.
    Tail(TailItem),
}

/// Reads a log from a given position and follows it, falling back to snapshots where entries were
/// trimmed.
///
/// If a [contiguous](crate::log::Limits::contiguous) log skips records, the feed also continues
/// from a snapshot. If none covers them, it fails with [`ReadError::Gap`].
///
/// A feed keeps no table. Use a [`Reader`](super::Reader) if you need one.
#[derive(Debug)]
pub struct Feed {
    log: Arc<dyn EventLog>,
    /// The next position to read.
    next: Position,
    /// The open cursor into the log. `None` before the first read, and whenever it must be
    /// reopened.
    tail: Option<Box<dyn Tail>>,
    continuity: Continuity,
    sessions: Option<Box<dyn LiveSessions>>,
    /// The progress of the initial catch-up of [`Feed::gathered`], or `None` if none is in
    /// progress.
    gathering: Option<Box<Gathering>>,
    /// The results of the initial catch-up that have not been returned yet.
    gathered: VecDeque<FeedItem>,
    hints: SlotHints,
    read_ahead: ReadAhead,
    /// How many CPUs a replay leaves to other work.
    pub(crate) reserved_cpus: usize,
    tally: Tally,
}

/// The sessions of a cluster, as its registry lists them.
pub(crate) trait LiveSessions: std::fmt::Debug + Send {
    fn oldest(&self) -> Result<Option<SessionToken>, ReadError>;
}

/// The result of [`Feed::replay`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replay {
    /// The table now has the state of a snapshot. The entries below its horizon were trimmed.
    Jumped,
    /// The table applied this many entries.
    Read(u64),
    /// No entry arrived before the timeout.
    Nothing,
    /// The table has applied everything in the log.
    CaughtUp,
}

/// The table and the membership records that [`Feed::gathered`] accumulates while it catches up.
#[derive(Debug, Default)]
struct Gathering {
    table: Table,
    members: Vec<TailItem>,
}

/// What was read: the table of a snapshot, or an item of the tail.
enum ReadOutcome<T> {
    Jump(Box<Table>),
    Tail(T),
    /// The tail was opened again, and nothing has been read from it yet.
    Reopened,
}

/// What one step of a replay found in the log: records, a timeout, or the current end.
enum TailProgress {
    Records,
    TimedOut,
    CaughtUp,
}

impl Feed {
    /// Creates a feed that reads from position `next`. If that is the start of the log and there is
    /// a snapshot, the newest snapshot comes first.
    #[must_use]
    pub fn new(log: Arc<dyn EventLog>, next: Position) -> Self {
        Self {
            log,
            next,
            tail: None,
            continuity: Continuity::default(),
            sessions: None,
            gathering: None,
            gathered: VecDeque::new(),
            hints: SlotHints::default(),
            read_ahead: ReadAhead::default(),
            reserved_cpus: 0,
            tally: Tally::default(),
        }
    }

    /// Creates a feed that reads from the start of the log. The existing entries are delivered as
    /// one table, followed by the membership records since the log was last opened.
    ///
    /// A [server](EventLog::is_on_server) may take a while to send them. [`wait`](Self::wait)
    /// returns the table once all have arrived, which can take several calls. [`poll`](Self::poll)
    /// or a timeout of zero returns what has arrived, and the rest follow one by one.
    ///
    /// A call can exceed its timeout while it opens the log, loads a snapshot or reads a backlog.
    #[must_use]
    pub fn gathered(log: Arc<dyn EventLog>) -> Self {
        Self {
            gathering: Some(Box::default()),
            ..Self::new(log, Position::ZERO.next())
        }
    }

    /// Makes the feed compare the start of the log with the oldest live session. This detects lost
    /// first records even if no later record refers to them, as in a quiet cluster.
    pub(crate) fn with_sessions(mut self, sessions: impl LiveSessions + 'static) -> Self {
        self.sessions = Some(Box::new(sessions));
        self
    }

    /// Returns the next item, if one is available.
    ///
    /// # Errors
    ///
    /// [`Error`] if the log or its snapshot cannot be read. Nothing is skipped, and a later call
    /// tries again.
    pub fn poll(&mut self) -> Result<Option<FeedItem>, Error> {
        self.next_item(Duration::ZERO, |tail| tail.poll())
    }

    /// Waits for the next item. Returns `None` if there is none yet, as when the timeout `limit`
    /// elapses.
    ///
    /// # Errors
    ///
    /// As [`Feed::poll`].
    pub fn wait(&mut self, limit: Duration) -> Result<Option<FeedItem>, Error> {
        self.next_item(limit, |tail| tail.next(limit))
    }

    /// Polls the open tail with [`Tail::poll_ready`]. `Ready(None)` means that the caller must use
    /// [`Feed::poll`] or [`Feed::wait`] to get the next item.
    pub(crate) fn poll_ready(&mut self, waker: &Waker) -> Poll<Option<TailItem>> {
        // Gathered items come before those of the tail.
        let is_following =
            self.gathering.is_none() && self.gathered.is_empty() && !self.continuity.is_broken();
        let tail = self.tail.as_mut().filter(|_| is_following);
        let item = tail.map_or(Poll::Ready(None), |tail| tail.poll_ready(waker));
        if matches!(&item, Poll::Ready(Some(item)) if !self.continuity.admit_item(item)) {
            return Poll::Ready(None);
        }
        if let Poll::Ready(Some(TailItem::Payload { position, .. })) = &item {
            self.next = position.next();
        }
        item
    }

    /// Applies some of the next entries to a table, which must have applied everything read so far.
    /// It is for callers that do not need the result of each entry. It stops before `end`. If there
    /// is nothing to read yet, it waits with the timeout `limit`.
    ///
    /// # Errors
    ///
    /// As [`Feed::poll`], and those of [`Table::apply`].
    pub fn replay(
        &mut self,
        table: &mut Table,
        end: Position,
        limit: Duration,
    ) -> Result<Replay, Error> {
        self.replay_with(table, end, limit, None, &mut |_, _| {})
    }

    /// Like [`Feed::replay`], but calls `on_change` for each row that changes, in log order, with
    /// the position, the bundle, and the row before and after. A snapshot is reported as net
    /// changes at the last position that it covers.
    ///
    /// This method passes the rows by reference, so it is several times as fast as a
    /// [`Reader`](super::Reader), which also returns each entry and the reason for each rejection.
    ///
    /// # Errors
    ///
    /// As [`Feed::replay`].
    pub fn replay_changes(
        &mut self,
        table: &mut Table,
        end: Position,
        limit: Duration,
        mut on_change: impl FnMut(Position, &BundleId, Option<&Row>, Option<&Row>),
    ) -> Result<Replay, Error> {
        self.replay_with(table, end, limit, Some(&mut on_change), &mut |_, _| {})
    }

    /// Returns the counts of the records replayed since the last snapshot was loaded.
    #[doc(hidden)]
    #[must_use]
    pub fn tally(&self) -> Tally {
        self.tally
    }

    fn replay_with(
        &mut self,
        table: &mut Table,
        end: Position,
        limit: Duration,
        on_change: Option<OnChange<'_>>,
        on_member: &mut dyn FnMut(Position, &Member),
    ) -> Result<Replay, Error> {
        if self.gathering.is_some() {
            // The caller's table has none of the entries that were gathered so far.
            *self = Self::new(Arc::clone(&self.log), Position::ZERO.next());
        }
        let mut entries = 0;
        let mut read_to = table.next();
        let mut applied = Ok(());
        let mut replay_state = ReplayState {
            hints: std::mem::take(&mut self.hints),
            tally: self.tally,
            on_change,
        };
        let mut read_ahead = std::mem::take(&mut self.read_ahead);
        read_ahead.reserved_cpus = self.reserved_cpus;

        // The log delivers whole batches, which may reach beyond `end` or past an entry that
        // fails. Such records are read but not applied.
        let mut visit = |position: Position, replayed: Replayed<'_>| {
            read_to = replayed.end(position);
            let in_range = replayed.within(position, table.next()..end);
            if applied.is_ok()
                && let Some((position, replayed)) = in_range
            {
                if let Replayed::Payload(Payload::Member(member)) = replayed {
                    on_member(position, member);
                }
                entries += replayed.entry_count();
                applied = table.replay(&mut replay_state, position, replayed);
            }
        };
        let read = self.read(|tail, continuity| {
            let mut visit_until_gap = |position, replayed: Replayed<'_>| {
                if continuity.admit(position, replayed) {
                    visit(position, replayed);
                }
            };
            if read_ahead.replay(tail, end, &mut visit_until_gap)? || continuity.is_broken() {
                return Ok(TailProgress::Records);
            }
            // No batch is available, so wait for a single item.
            match tail.next(limit)? {
                // The next call handles the gap.
                Some(item) if !continuity.admit_item(&item) => Ok(TailProgress::Records),
                Some(TailItem::Payload { position, payload }) => {
                    visit(position, Replayed::Payload(&payload));
                    Ok(TailProgress::Records)
                }
                Some(TailItem::CaughtUp { .. }) => Ok(TailProgress::CaughtUp),
                None => Ok(TailProgress::TimedOut),
            }
        });

        let outcome = match read {
            Ok(ReadOutcome::Jump(snapshot)) => {
                let reports_changes = replay_state.on_change.is_some();
                let rows = reports_changes.then(|| table.difference(&snapshot));
                replay_state.report(snapshot.next().previous(), rows);
                *table = *snapshot;
                self.tally = Tally::default();
                return Ok(Replay::Jumped);
            }
            Ok(ReadOutcome::Tail(TailProgress::Records) | ReadOutcome::Reopened) => {
                Ok(Replay::Read(entries))
            }
            Ok(ReadOutcome::Tail(TailProgress::TimedOut)) => Ok(Replay::Nothing),
            Ok(ReadOutcome::Tail(TailProgress::CaughtUp)) => Ok(Replay::CaughtUp),
            Err(error) => Err(error),
        };

        self.tally = replay_state.tally;
        // The hints and the read-ahead only speed up a backlog. Free them once it has been read.
        if !matches!(outcome, Ok(Replay::Nothing | Replay::CaughtUp)) {
            self.hints = replay_state.hints;
            self.read_ahead = read_ahead;
        }
        self.next = table.next();
        // A server's tail reconnects by itself, so it is kept. Opening a new one blocks during an
        // outage, and on etcd it could not detect that the server was restored from a backup.
        let has_failed = outcome.is_err() && !self.log.is_on_server();
        if read_to > self.next || has_failed {
            // Some records were read but not applied. A later call reads them again.
            self.tail = None;
        }
        applied?;
        outcome
    }

    /// Applies the log's existing entries to one table, and queues that table for delivery unless a
    /// server has more to send. An error that ends this catch-up is dropped here, and recurs at the
    /// next read.
    fn gather(&mut self, mut gathering: Box<Gathering>, limit: Duration) -> Result<(), Error> {
        // Callers rely on the first `poll` of a compacted log to return a table.
        let awaits_server = self.log.is_on_server() && !limit.is_zero();
        let deadline = awaits_server.then(|| BootClock.now().after(limit));
        let Gathering { table, members } = &mut *gathering;
        let last = loop {
            let end = Position::new(u64::MAX);
            let mut on_member = |position, member: &Member| {
                // Opening the log ends all earlier sessions.
                if *member == Member::Opened {
                    members.clear();
                }
                let payload = Payload::Member(member.clone());
                members.push(TailItem::Payload { position, payload });
            };
            let timeout = deadline.map_or(Duration::ZERO, |at| at.since(BootClock.now()));
            match self.replay_with(table, end, timeout, None, &mut on_member) {
                // The snapshot may cover later records that supersede these.
                Ok(Replay::Jumped) => members.clear(),
                Ok(Replay::Read(_)) => {}
                last => break last,
            }
        };
        let is_interrupted = match &last {
            Ok(replay) => *replay == Replay::Nothing,
            Err(error) => error.is_transient(),
        };
        // A server's entries can be weeks old. Delivered one by one, the rest would reach listeners
        // and metrics, and start cool-downs, as if they had just been written.
        if awaits_server && is_interrupted {
            self.gathering = Some(gathering);
            return last.map(drop);
        }
        let Gathering { table, members } = *gathering;
        let next = table.next();
        if next > Position::ZERO.next() {
            self.gathered.push_back(FeedItem::Jump(Box::new(table)));
        }
        let caught_up = (last == Ok(Replay::CaughtUp)).then_some(TailItem::CaughtUp { next });
        let items = members.into_iter().chain(caught_up);
        self.gathered.extend(items.map(FeedItem::Tail));
        Ok(())
    }

    /// Returns when the feed's connection to the log was last confirmed, by the log's clock, or
    /// `None` while the feed has no open tail.
    #[must_use]
    pub fn live_at(&self) -> Option<Tick> {
        self.tail.as_ref().map(|tail| tail.live_at())
    }

    fn next_item(
        &mut self,
        limit: Duration,
        read_next: impl Fn(&mut dyn Tail) -> Result<Option<TailItem>, ReadError>,
    ) -> Result<Option<FeedItem>, Error> {
        if let Some(gathering) = self.gathering.take() {
            self.gather(gathering, limit)?;
            if self.gathering.is_some() {
                return Ok(None);
            }
        }
        if let Some(item) = self.gathered.pop_front() {
            return Ok(Some(item));
        }
        let item = loop {
            match self.read(|tail, _| read_next(tail))? {
                ReadOutcome::Jump(table) => return Ok(Some(FeedItem::Jump(table))),
                // The next read handles the gap.
                ReadOutcome::Tail(Some(item)) if !self.continuity.admit_item(&item) => {}
                ReadOutcome::Tail(item) => break item,
                ReadOutcome::Reopened => break None,
            }
        };
        if let Some(TailItem::Payload { position, .. }) = &item {
            self.next = position.next();
        }
        Ok(item.map(FeedItem::Tail))
    }

    /// Reads from the tail with `read_next`, or loads a snapshot if the next entries were trimmed.
    fn read<T>(
        &mut self,
        read_next: impl FnOnce(&mut dyn Tail, &mut Continuity) -> Result<T, ReadError>,
    ) -> Result<ReadOutcome<T>, Error> {
        if let Some(cause) = self.continuity.take_break()
            && let Some(table) = self.cross_gap(cause)?
        {
            return Ok(ReadOutcome::Jump(table));
        }
        if self.tail.is_none()
            && let Some(table) = self.open_tail()?
        {
            return Ok(ReadOutcome::Jump(table));
        }
        let Some(tail) = &mut self.tail else {
            return Ok(ReadOutcome::Reopened);
        };
        match read_next(tail.as_mut(), &mut self.continuity) {
            Ok(read) => Ok(ReadOutcome::Tail(read)),
            Err(ReadError::Trimmed { .. }) => {
                self.tail = None;
                let snapshot = self.open_tail()?;
                Ok(snapshot.map_or(ReadOutcome::Reopened, ReadOutcome::Jump))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Replaces a tail that has skipped records, or returns the table of a snapshot from which to
    /// continue. After an error, the next read opens a new tail, and finds the gap again.
    #[cold]
    fn cross_gap(&mut self, cause: Break) -> Result<Option<Box<Table>>, Error> {
        if self.tail.take().is_none() {
            // A replay has read ahead, and records before the gap are still to be applied.
            return Ok(None);
        }
        match cause {
            Break::Gap { expected, found } => {
                // A snapshot is published before its entries are trimmed. If it covers only some of
                // the missing ones, the next tail finds the others.
                let table = self.load_newer_snapshot()?;
                Ok(Some(table.ok_or(ReadError::Gap { expected, found })?))
            }
            Break::LateStart(start) => {
                let table = self.open_tail()?;
                if table.is_none() {
                    // Without a snapshot nothing was trimmed, so the log begins above position 1.
                    self.check_sessions(start)?;
                    self.continuity.allow_start(start, self.log.limits());
                }
                Ok(table)
            }
        }
    }

    /// Fails with a gap if a live session began before `start`, the first position in the log. The
    /// record of that session must then have been lost.
    fn check_sessions(&self, start: Position) -> Result<(), ReadError> {
        if self.log.limits().members_in_order
            && let Some(sessions) = &self.sessions
            && let Some(oldest) = sessions.oldest()?
            && oldest < SessionToken::at(start)
        {
            return Err(ReadError::Gap {
                expected: Position::new(oldest.get()),
                found: start,
            });
        }
        Ok(())
    }

    /// Opens the tail, or returns the table of a snapshot from which to continue.
    fn open_tail(&mut self) -> Result<Option<Box<Table>>, Error> {
        // A new reader starts from the snapshot, which is faster than the history. A reader that
        // is following the log skips entries only if it has to.
        let is_at_start = self.next <= Position::ZERO.next();
        if is_at_start && let Some(jump) = self.load_newer_snapshot()? {
            return Ok(Some(jump));
        }
        match self.log.tail(self.next) {
            Ok(tail) => {
                self.tail = Some(tail);
                if self.log.limits().contiguous {
                    self.continuity.open_at(self.next);
                }
                Ok(None)
            }
            // A snapshot is published before its entries are trimmed, so there must be a newer one.
            Err(ReadError::Trimmed { horizon }) => match self.load_newer_snapshot()? {
                Some(jump) => Ok(Some(jump)),
                None => Err(Error::SnapshotBehind {
                    horizon: self.next,
                    trimmed: horizon,
                }),
            },
            Err(error) => Err(error.into()),
        }
    }

    /// Loads the newest snapshot if its horizon is above the position reached so far.
    fn load_newer_snapshot(&mut self) -> Result<Option<Box<Table>>, Error> {
        let mut horizon = self.next;
        let mut result = Ok(None);
        for _ in 0..LOAD_ATTEMPTS_MAX {
            let newest = self.log.snapshot()?;
            let Some(source) = newest.filter(|source| source.horizon() > horizon) else {
                break;
            };
            horizon = source.horizon();
            match Snapshot::open(source)
                .map_err(Error::from)
                .and_then(Table::load)
            {
                Ok(table) => {
                    self.next = table.next();
                    self.continuity = Continuity::default();
                    return Ok(Some(Box::new(table)));
                }
                Err(error) if may_be_replaced(&error) => result = Err(error),
                Err(error) => return Err(error),
            }
        }
        result
    }
}

/// Returns whether `error` says that the blocks of a snapshot are gone. A server removes them once
/// it has a newer one.
const fn may_be_replaced(error: &Error) -> bool {
    matches!(
        error,
        Error::Snapshot(snapshot::Error::Log(SnapshotError::Unavailable {
            kind: ErrorKind::NotFound,
            ..
        }))
    )
}
