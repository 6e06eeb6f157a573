//! `deedbook log dump`: every record as it was written.

use super::{Directory, before, file_name};
use crate::commands::offers::{Step, StepReader, describe_record};
use crate::engine::TIMEOUT;
use crate::moment::{as_stamp, clock};
use crate::printer::Printer;
use crate::progress::Tracker;
use crate::text::warn;
use crate::{Error, Status};
use clap::Args;
use deedbook::clock::UnixTime;
use deedbook::ids::{BundleId, Position};
use deedbook::internal::{EntryClass, with_retained_history};
use deedbook::log::file::FileLog;
use deedbook::log::file::inspect::{self, StoredRecord};
use deedbook::log::{EventLog, Member, Payload, ReadError, TailItem};
use deedbook::state::{Body, Change, Entry, Rejection};
use deedbook::table::{Reader, ReaderEvent};
use serde::Serialize;
use std::fmt;
use std::sync::Arc;

/// Print every retained record as it was written, accepted or not
///
/// Rejected entries are marked, but can be found only as far back as the oldest snapshot from which
/// the table can be rebuilt. Notices, the entries with which brokers inform each other without
/// changing ownership, are marked too.
///
/// In place of DIR, you can give the postgres:// or etcd:// address of a cluster.
#[derive(Debug, Args)]
pub(crate) struct Dump {
    #[command(flatten)]
    directory: Directory,
    /// Start at this position. Earlier records are not read, so rejections are not marked
    #[arg(long, value_name = "POSITION")]
    from: Option<Position>,
    /// Print at most this many records
    #[arg(long, value_name = "N")]
    max: Option<usize>,
}

#[derive(Debug, Default, Serialize)]
struct Record {
    position: u64,
    /// The name of the record's file, or `None` for a log on a server.
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    /// The byte offset of the record's frame in the file; records that were written together share
    /// a frame.
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    kind: &'static str,
    /// The author of the entry, as `broker#session`.
    author: Option<String>,
    /// Identifies the entry within the author's session.
    counter: Option<u64>,
    /// When the entry was written, by the author's clock.
    #[serde(serialize_with = "as_stamp")]
    time: Option<UnixTime>,
    /// The leader's epoch, if the author acts as leader.
    epoch: Option<u64>,
    /// The content of the record, with one line for each change.
    says: Vec<String>,
    /// The stable name of the reason why the entry was rejected. `None` if it was not rejected, or
    /// was not replayed.
    reason: Option<&'static str>,
}

/// Replays the log during the dump, in order to show which entries were rejected and which are
/// offers. The replay stops at its first error, but the dump continues and shows all that can be
/// read.
struct Steps(Option<Reader>, StepReader);

impl Steps {
    /// Marks a record that was rejected, and explains offers and merges.
    fn explain(&mut self, mut record: Record) -> Record {
        while let Some(reader) = &mut self.0
            && reader.table().next().get() <= record.position
        {
            match reader.wait(TIMEOUT) {
                Ok(Some(ReaderEvent::Applied { entry, applied }))
                    if applied.position.get() == record.position =>
                {
                    record.reason = EntryClass::of(&entry, &applied)
                        .rejection()
                        .map(Rejection::name);
                    for change in applied.outcome.iter().flatten() {
                        if let Some(step) = self.1.read(change, reader.table()) {
                            record.explain(&change.bundle, &step);
                        }
                    }
                }
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => self.0 = None,
            }
        }
        record
    }
}

impl Dump {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        if let Some(log) = self.directory.open_shared()? {
            return self.run_shared(&log, printer);
        }
        let storage = self.directory.storage()?;
        let stat = inspect::stat(&*storage)?;
        let from = self.from.unwrap_or(stat.first());
        if from < stat.first() {
            return Err(Error::NotRetained {
                position: from,
                first: stat.first(),
            });
        }
        if from > stat.end {
            return Err(Error::NotWritten {
                position: from,
                last: before(stat.end),
            });
        }
        let log = FileLog::open_read_only(&self.directory.dir).ok();
        let log = log.map(|log| Arc::new(with_retained_history(log)) as Arc<dyn EventLog>);
        let tracker = &Tracker::printed_records(stat.end.get());
        self.print(log, printer, |from| {
            let records = inspect::records_from(storage.clone(), from)?;
            Ok(records.map(move |record| {
                let record = record?;
                tracker.at(record.position.get())?;
                Ok(Record::stored(&record))
            }))
        })
    }

    /// Prints the records of a log on a server, up to its current end.
    fn run_shared(
        &self,
        log: &Arc<dyn EventLog>,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        self.print(Some(Arc::clone(log)), printer, |mut from| {
            let mut tail = loop {
                match log.tail(from) {
                    Err(ReadError::Trimmed { horizon }) if self.from == Some(from) => {
                        return Err(Error::NotRetained {
                            position: from,
                            first: horizon,
                        });
                    }
                    Err(ReadError::Trimmed { horizon }) if horizon > from => from = horizon,
                    tail => break tail?,
                }
            };
            let mut next = move || match tail.next(TIMEOUT)?.ok_or(Error::Silent)? {
                TailItem::Payload { position, payload } => {
                    Ok(Some(Record::new(position, &payload)))
                }
                TailItem::CaughtUp { .. } => Ok(None),
            };
            Ok(std::iter::from_fn(move || next().transpose()))
        })
    }

    /// Prints the records, and continues after a trim that overtakes the dump. `open` returns the
    /// retained records from a position on, and `log` is replayed to explain them.
    fn print<I: Iterator<Item = Result<Record, Error>>>(
        &self,
        log: Option<Arc<dyn EventLog>>,
        printer: &mut Printer<'_>,
        open: impl Fn(Position) -> Result<I, Error>,
    ) -> Result<Status, Error> {
        // With --from, earlier records are not read.
        let reader = log.filter(|_| self.from.is_none()).map(Reader::new);
        let mut steps = Steps(reader, StepReader::default());
        let mut records = open(self.from.unwrap_or_default())?;
        let mut gaps = Vec::new();
        let mut next = || loop {
            match records.next().transpose() {
                Err(Error::Record(ReadError::Trimmed { horizon })) => {
                    gaps.push(horizon);
                    records = open(horizon)?;
                }
                record => return Ok(record?.map(|record| steps.explain(record))),
            }
        };
        let explained = std::iter::from_fn(|| next().transpose());
        printer.print_list("records", explained.take(self.max.unwrap_or(usize::MAX)))?;
        for end in gaps {
            let warning = format!(
                "a compaction overtook the dump, so some records before position {end} are missing"
            );
            warn(printer.err, &warning);
        }
        Ok(Status::Good)
    }
}

impl Record {
    fn explain(&mut self, bundle: &BundleId, step: &Step) {
        let name = bundle.to_string();
        if let Some(line) = self.says.iter_mut().find(|line| line.starts_with(&name)) {
            *line = format!("{line} (it {step})");
        }
    }

    fn stored(stored: &StoredRecord) -> Self {
        Self {
            file: Some(file_name(&stored.path)),
            offset: Some(stored.offset),
            ..Self::new(stored.position, &stored.payload)
        }
    }

    fn new(position: Position, payload: &Payload) -> Self {
        let empty = Self {
            position: position.get(),
            ..Self::default()
        };
        match payload {
            Payload::Entry(entry) => Self {
                kind: kind(&entry.body),
                author: Some(entry.author.to_string()),
                counter: Some(entry.counter),
                time: entry.written_at(),
                epoch: entry.epoch.map(|epoch| epoch.get()),
                says: describe_entry(entry),
                ..empty
            },
            Payload::Member(member) => {
                let (kind, says) = describe(member, position);
                Self {
                    kind,
                    says: says.into_iter().collect(),
                    ..empty
                }
            }
        }
    }
}

pub(super) const fn kind(body: &Body) -> &'static str {
    match body {
        Body::Changes(_) => "changes",
        Body::CreateNamespace { .. } => "create_namespace",
        Body::DeleteNamespace { .. } => "delete_namespace",
        Body::EndNamespace { .. } => "end_namespace",
        Body::LeaderStarted => "leader_started",
        Body::RaiseRules { .. } => "raise_rules",
    }
}

pub(super) fn describe_entry(entry: &Entry) -> Vec<String> {
    let change = |Change {
                      bundle,
                      expected,
                      next,
                  }: &Change| match next {
        Some(next) => format!("{bundle} @{expected}: {}", describe_record(next)),
        None => format!("{bundle} @{expected}: removed"),
    };
    match &entry.body {
        Body::Changes(changes) if changes.is_empty() => vec!["notice: heartbeat".to_owned()],
        Body::Changes(changes) => changes.iter().map(change).collect(),
        Body::CreateNamespace {
            namespace,
            cuts,
            applied,
        } => {
            let bundles = cuts.as_ref().map_or(1, |cuts| cuts.part_count());
            vec![format!(
                "{namespace}: {bundles} bundles, read up to {applied}"
            )]
        }
        Body::DeleteNamespace { namespace, .. } | Body::EndNamespace { namespace } => {
            vec![namespace.to_string()]
        }
        Body::LeaderStarted => Vec::new(),
        Body::RaiseRules { version } => vec![format!("to version {version}")],
    }
}

fn describe(member: &Member, position: Position) -> (&'static str, Option<String>) {
    match member {
        Member::Opened => ("opened", None),
        Member::Joined { broker } => ("joined", Some(format!("{broker}#{position}"))),
        Member::Draining { session } => ("draining", Some(format!("session {session}"))),
        Member::Left { session } => ("left", Some(format!("session {session}"))),
        Member::Elected { session } => (
            "elected",
            Some(format!("session {session}, epoch {position}")),
        ),
        Member::Resigned { epoch } => ("resigned", Some(format!("epoch {epoch}"))),
    }
}

/// Writes when an entry was written, and the epoch of its leader, if the entry has them.
pub(super) fn write_stamp(
    f: &mut fmt::Formatter<'_>,
    time: Option<UnixTime>,
    epoch: Option<u64>,
) -> fmt::Result {
    time.map_or(Ok(()), |time| write!(f, " {}", clock(time)))?;
    epoch.map_or(Ok(()), |epoch| write!(f, " epoch {epoch}"))
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>8} {:<16}", self.position, self.kind)?;
        if let Some(author) = &self.author {
            write!(f, " {author}")?;
        }
        write_stamp(f, self.time, self.epoch)?;
        if let Some(reason) = self.reason {
            write!(f, " REJECTED, {reason}:")?;
        }
        match self.says.as_slice() {
            [] => writeln!(f),
            [one] => writeln!(f, " {one}"),
            many => {
                writeln!(f)?;
                many.iter()
                    .try_for_each(|line| writeln!(f, "{:26}{line}", ""))
            }
        }
    }
}
