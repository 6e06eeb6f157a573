//! The only writer of a file log: it supplies counters and epochs, and applies each entry to its
//! table once the entry is durable.

use super::batch::Batch;
use super::names::operator;
use super::{Error, InvalidStep, StepVerdict};
use crate::clock::UnixTime;
use crate::compactor::{self, Attempt, End, Report};
use crate::ids::{Epoch, Holder, Position, SessionToken};
use crate::log::file::{FileLog, FileLogBuilder, PENDING_APPENDS_MAX};
use crate::log::{Append, AppendError, EventLog, Guard, Indeterminate, Member, MemberLog};
use crate::pending::Abandoned;
use crate::state::Entry;
use crate::sync::Mutex;
use crate::table::{self, Feed, RowChange, Table};
use std::fmt;
use std::sync::Arc;

type Listener = Box<dyn FnMut(&RowChange) + Send>;

pub(super) struct Writer {
    log: Arc<FileLog>,
    table: Table,
    /// The counter of the last entry. All authors share it.
    counter: u64,
    /// Never locked. The mutex makes the writer `Sync`, although listeners need not be.
    listeners: Mutex<Vec<Listener>>,
}

impl Writer {
    pub(super) fn open(builder: FileLogBuilder) -> Result<Self, Error> {
        let log = Arc::new(builder.without_threads().open()?);
        Ok(Self {
            table: read_table(&log)?,
            log,
            counter: 0,
            listeners: Mutex::default(),
        })
    }

    pub(super) const fn table(&self) -> &Table {
        &self.table
    }

    pub(super) fn listen(&mut self, listener: Listener) {
        self.listeners.get_mut().push(listener);
    }

    pub(super) fn rebuild(&mut self) -> Result<(), Error> {
        self.table = read_table(&self.log)?;
        Ok(())
    }

    /// Writes the batch that `fill` builds in as few frames as possible, and returns the verdict of
    /// each entry. Writes nothing if `fill` fails.
    pub(super) fn write(
        &mut self,
        fill: impl FnOnce(&mut Batch<'_>) -> Result<(), Error>,
    ) -> Result<Vec<StepVerdict>, Error> {
        let mut batch = Batch::new(&self.table);
        fill(&mut batch)?;
        let entries = self.set_counters(batch.into_entries())?;

        let mut verdicts = Vec::with_capacity(entries.len());
        let mut chunks = entries.chunks(PENDING_APPENDS_MAX);
        let written = chunks.try_for_each(|chunk| self.append(chunk, &mut verdicts));
        // Listeners come last, so that a panic in one cannot leave the table behind the log.
        for change in verdicts.iter().flatten().flatten() {
            for listener in self.listeners.get_mut() {
                listener(change);
            }
        }
        written.map(|()| verdicts)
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
        self.table.skip(appended.position);
        Ok(appended.position)
    }

    /// Gives each entry an id that the log does not have yet.
    fn set_counters(&mut self, entries: Vec<Entry>) -> Result<Vec<Arc<Entry>>, Error> {
        let now = UnixTime::now();
        let mut numbered = Vec::with_capacity(entries.len());
        for mut entry in entries {
            // An earlier run may have written in the same second. If its counter were used again,
            // the log would take the entry for a retry and write nothing.
            let stored = self.log.last_counter(entry.author.session);
            let stored = stored.map_err(table::Error::Log)?.unwrap_or(0);
            self.counter = Entry::next_counter(self.counter.max(stored), Some(now));
            entry.counter = self.counter;
            numbered.push(Arc::new(entry));
        }
        Ok(numbered)
    }

    fn append(
        &mut self,
        entries: &[Arc<Entry>],
        verdicts: &mut Vec<StepVerdict>,
    ) -> Result<(), Error> {
        let appends = entries.iter().map(|entry| Append {
            entry: Arc::clone(entry),
            guard: Guard::None,
        });
        let results = self.log.append_batch(appends.collect()).wait();
        // No tail follows this log. Freeing the entries now lets the next batch reuse memory that
        // is still in the CPU cache.
        self.log.clear_recent();
        let mut failure = None;
        // Even after a failure, the table must have the entries that were written.
        for (entry, result) in entries.iter().zip(results.map_err(no_answer)?.iter()) {
            match result {
                Ok(appended) => verdicts.push(self.apply(appended.position, entry)?),
                Err(error) => _ = failure.get_or_insert(error),
            }
        }
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    fn apply(&mut self, position: Position, entry: &Entry) -> Result<StepVerdict, Error> {
        let applied = self.table.apply(position, entry)?;
        let applied = applied.expect("an entry with a new id gets a new position");
        match (applied.outcome, entry.changes().first()) {
            (Ok(changes), _) => Ok(Ok(changes)),
            (Err(rejection), Some(change)) => Ok(Err(InvalidStep::new(
                rejection,
                &self.table,
                &change.bundle,
            ))),
            // The creation of a namespace is not a step, and is alone in its batch.
            (Err(rejection), None) => Err(rejection.into()),
        }
    }
}

/// Reads the newest snapshot and the entries after it.
fn read_table(log: &Arc<FileLog>) -> Result<Table, table::Error> {
    let mut feed = Feed::gathered(log.clone());
    let mut table = Table::default();
    while table.next() < log.end() {
        // There is no item if the feed has reopened its tail.
        if let Some(item) = feed.poll()? {
            table.apply_feed_item(item)?;
        }
    }
    Ok(table)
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
