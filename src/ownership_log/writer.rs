//! The only writer of a file log: it supplies sessions, counters and epochs, and reads each entry
//! back into its table.

use super::{Error, Verdict};
use crate::clock::UnixTime;
use crate::compactor::{self, Attempt, End, Report};
use crate::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use crate::log::file::FileLog;
use crate::log::{Append, AppendError, EventLog, Guard, Indeterminate, Member, MemberLog};
use crate::pending::Abandoned;
use crate::state::{Body, Entry};
use crate::table::{self, Feed, ReaderEvent, RowChange, Table};
use std::fmt;
use std::sync::Arc;

type Listener = Box<dyn FnMut(&RowChange) + Send>;

pub(super) struct Writer {
    log: Arc<FileLog>,
    feed: Feed,
    table: Table,
    /// The counter of the last entry. All authors share it.
    counter: u64,
    listeners: Vec<Listener>,
}

/// The author of entries that no broker writes. Brokers that start on the log wait for its former
/// authors to return, but not for operators.
pub(super) fn operator() -> BrokerId {
    BrokerId::new("operator:ownership-log").expect("the name is valid")
}

/// The session in which a broker writes the next entry of a table.
///
/// A broker keeps its last session, so that reopening the log changes no verdict and no fencing
/// token. That is safe because the directory's lock excludes running brokers. A new broker takes the
/// position of its first entry, which no registration can have.
pub(super) fn session(table: &Table, broker: &BrokerId) -> Holder {
    let last = table.facts().sessions.get(broker).copied();
    let session = last.unwrap_or_else(|| SessionToken::at(table.next()));
    Holder::new(broker.clone(), session)
}

impl Writer {
    pub(super) fn new(log: FileLog) -> Result<Self, Error> {
        let log = Arc::new(log);
        let mut writer = Self {
            feed: Feed::gathered(log.clone()),
            log,
            table: Table::default(),
            counter: 0,
            listeners: Vec::new(),
        };
        writer.catch_up()?;
        Ok(writer)
    }

    pub(super) const fn table(&self) -> &Table {
        &self.table
    }

    pub(super) fn listen(&mut self, listener: Listener) {
        self.listeners.push(listener);
    }

    /// Builds an entry with an id that the log does not have yet.
    pub(super) fn entry(
        &mut self,
        author: &Holder,
        epoch: Option<Epoch>,
        body: Body,
    ) -> Result<Entry, Error> {
        // An earlier run may have written in the same second. If its counter were used again, the
        // log would take the entry for a retry and write nothing.
        let stored = self.log.last_counter(author.session);
        let stored = stored.map_err(table::Error::Log)?.unwrap_or(0);
        self.counter = Entry::next_counter(self.counter.max(stored), Some(UnixTime::now()));
        Ok(Entry {
            author: author.clone(),
            counter: self.counter,
            epoch,
            body,
        })
    }

    pub(super) fn write(
        &mut self,
        author: &Holder,
        epoch: Option<Epoch>,
        body: Body,
    ) -> Result<Verdict, Error> {
        let entry = self.entry(author, epoch, body)?;
        let verdict = self.write_all(vec![entry])?;
        Ok(verdict.expect("the only writer reads its own entry back"))
    }

    /// Writes entries in as few frames as possible, and returns the verdict of the last one.
    pub(super) fn write_all(&mut self, entries: Vec<Entry>) -> Result<Option<Verdict>, Error> {
        let appends = entries.into_iter().map(|entry| Append {
            entry: Arc::new(entry),
            guard: Guard::None,
        });
        let results = self.log.append_batch(appends.collect()).wait();
        // Even after a failure, the table must have the entries that were written.
        let verdict = self.catch_up();
        for result in results.map_err(no_answer)?.iter() {
            result?;
        }
        verdict
    }

    pub(super) fn compact(&mut self) -> Result<Report, Error> {
        self.as_leader(|writer, _, epoch| {
            let config = compactor::Config::default();
            Ok(Attempt::new(writer.log.clone(), epoch, End::CaughtUp, config).run()?)
        })
    }

    /// Calls `act` in a new epoch. Only a leader may force a transition or publish a snapshot.
    pub(super) fn as_leader<T>(
        &mut self,
        act: impl FnOnce(&mut Self, &Holder, Epoch) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let joined = self.write_member(Member::Joined { broker: operator() })?;
        let session = SessionToken::at(joined);
        let elected = self.write_member(Member::Elected { session })?;
        let result = act(self, &Holder::new(operator(), session), Epoch::at(elected));
        let left = self.write_member(Member::Left { session });
        let value = result?;
        left?;
        Ok(value)
    }

    fn write_member(&mut self, member: Member) -> Result<Position, Error> {
        let appended = self.log.append_member(member).wait().map_err(no_answer)??;
        self.catch_up()?;
        Ok(appended.position)
    }

    /// Reads to the end of the log, and returns the verdict of the last new entry.
    fn catch_up(&mut self) -> Result<Option<Verdict>, Error> {
        let mut verdicts = Vec::new();
        while self.table.next() < self.log.end() {
            let Some(item) = self.feed.poll()? else {
                // The feed has reopened its tail.
                continue;
            };
            // Listeners miss no jump to a snapshot: that happens only while the log is opened.
            if let Some(ReaderEvent::Applied { applied, .. }) = self.table.apply_feed_item(item)? {
                verdicts.push(applied.outcome);
            }
        }
        // Listeners come last, so that a panic in one cannot leave the table behind the log.
        for change in verdicts.iter().flatten().flatten() {
            for listener in &mut self.listeners {
                listener(change);
            }
        }
        Ok(verdicts.pop())
    }
}

fn no_answer(_: Abandoned) -> AppendError {
    Indeterminate::NoAnswer.into()
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer")
            .field("log", &self.log.id())
            .field("next", &self.table.next())
            .finish_non_exhaustive()
    }
}
