//! `deedbook log history`: every change of one bundle, accepted or rejected.

use super::replay::replay_each;
use super::{Source, dump};
use crate::commands::offers::{StepReader, describe_record, record_with_offer};
use crate::moment::{as_stamp, clock};
use crate::partition::BundleName;
use crate::printer::Printer;
use crate::text::{count, warn};
use crate::{Error, Status};
use clap::Args;
use deedbook::clock::UnixTime;
use deedbook::ids::{BundleId, Position};
use deedbook::internal::{EntryClass, with_retained_history};
use deedbook::log::EventLog;
use deedbook::state::{Body, Entry, Row, View};
use deedbook::table::{Applied, ReaderEvent, Table};
use serde::Serialize;
use std::fmt;
use std::sync::Arc;

/// Show every retained change of one bundle, with the reason if it was rejected
///
/// Rejected entries are marked, but can be found only as far back as the oldest snapshot from which
/// the table can be rebuilt. Notices, the entries with which brokers inform each other without
/// changing ownership, are marked too. The command warns if it finds no bundle of the given name.
///
/// In place of DIR, you can give the postgres:// or etcd:// address of a cluster.
#[derive(Debug, Args)]
pub(crate) struct History {
    #[command(flatten)]
    source: Source,
    /// Bundle, such as acme/orders/0x00000000_0x80000000, or a partition, such as
    /// acme/orders~fixed/7
    bundle: BundleName,
}

/// Finds the events of one bundle in a log.
struct BundleHistory {
    bundle: BundleId,
}

#[derive(Debug, Serialize)]
struct Output {
    bundle: String,
    /// Where reading began: the horizon of a snapshot, or the first position.
    from: u64,
    /// The time of the first entry that was read, whichever bundle it is about.
    #[serde(serialize_with = "as_stamp")]
    history_from: Option<UnixTime>,
    /// The bundle's record at position `from`, or `None` if the bundle did not exist then.
    at_first: Option<String>,
    events: Vec<Event>,
}

#[derive(Debug, Serialize)]
struct Event {
    position: u64,
    kind: &'static str,
    author: String,
    /// When the entry was written, by the author's clock.
    #[serde(serialize_with = "as_stamp")]
    time: Option<UnixTime>,
    epoch: Option<u64>,
    accepted: bool,
    /// Why the entry was rejected, as a stable name. A notice is neither accepted nor rejected.
    reason: Option<&'static str>,
    /// What the entry asked for, and the reason if it was rejected.
    says: String,
    before: Option<String>,
    after: Option<String>,
    fence: Option<u64>,
}

impl History {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let (log, end) = match self.source.directory.open_shared()? {
            Some(log) => (log, None),
            None => {
                let stat = self.source.directory.stat()?;
                let log = with_retained_history(self.source.open_read_only()?);
                (Arc::new(log) as Arc<dyn EventLog>, Some(stat.end))
            }
        };
        let bundle = self.find_bundle(&log, end)?;
        BundleHistory { bundle }.print(log, end, printer)
    }

    /// Returns the named bundle. If a namespace was created several times, a partition number
    /// refers to its latest partitions.
    fn find_bundle(
        &self,
        log: &Arc<dyn EventLog>,
        end: Option<Position>,
    ) -> Result<BundleId, Error> {
        let partition = match &self.bundle {
            BundleName::Range(bundle) => return Ok(bundle.clone()),
            BundleName::Partition(partition) => partition,
        };
        let mut latest = Vec::new();
        replay_each(Arc::clone(log), end, |event, table| {
            let may_be_new = match event {
                ReaderEvent::Jumped { .. } => true,
                ReaderEvent::Applied { entry, .. } => matches!(
                    &entry.body,
                    Body::CreateNamespace { namespace, .. } if *namespace == partition.namespace
                ),
                ReaderEvent::Member { .. } | ReaderEvent::CaughtUp { .. } => false,
            };
            if may_be_new {
                let rows = table.rows_of(&partition.namespace);
                latest = rows.map(|(bundle, _)| bundle.clone()).collect();
            }
        })?;
        partition.bundle(&latest)
    }
}

impl BundleHistory {
    fn print(
        &self,
        log: Arc<dyn EventLog>,
        end: Option<Position>,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        let mut from = Position::ZERO.next();
        let mut history_from = None;
        let mut at_first = None;
        let mut events = Vec::new();
        let mut steps = StepReader::default();
        replay_each(log, end, |event, table| match event {
            ReaderEvent::Jumped { to, .. } => {
                from = *to;
                at_first = table
                    .get(&self.bundle)
                    .map(|row| record_with_offer(table, &self.bundle, row));
                events.clear();
                history_from = None;
                steps = StepReader::default();
            }
            ReaderEvent::Applied { entry, applied } => {
                history_from = history_from.or(entry.written_at());
                events.extend(self.event(entry, applied, table, &mut steps));
            }
            ReaderEvent::Member { .. } | ReaderEvent::CaughtUp { .. } => {}
        })?;
        // This is no error, because the bundle may have been removed before the history starts.
        if at_first.is_none() && events.iter().all(|event| event.after.is_none()) {
            let bundle = &self.bundle;
            let warning = format!(
                "the retained history has no bundle {bundle}; check its namespace and range"
            );
            warn(printer.err, &warning);
        }
        printer.print(&Output {
            bundle: self.bundle.to_string(),
            from: from.get(),
            history_from,
            at_first,
            events,
        })?;
        Ok(Status::Good)
    }

    /// Describes the effect of an entry on the bundle, or returns `None` if the entry does not
    /// concern the bundle.
    fn event(
        &self,
        entry: &Entry,
        applied: &Applied,
        table: &Table,
        steps: &mut StepReader,
    ) -> Option<Event> {
        let now = table.get(&self.bundle);
        let changes = applied.outcome.as_deref().unwrap_or_default();
        let changed = changes.iter().find(|change| change.bundle == self.bundle);
        if changed.is_none() && !self.is_about(entry) {
            return None;
        }
        let (before, after) = match changed {
            Some(change) => (change.before.as_ref(), change.after.as_ref()),
            None => (now, now),
        };
        let class = EntryClass::of(entry, applied);
        let rejection = class.rejection();
        let asked = entry
            .changes()
            .iter()
            .find(|change| change.bundle == self.bundle);
        let mut says = match asked {
            Some(change) => match &change.next {
                Some(next) if class == EntryClass::Notice => describe_record(next),
                Some(next) => format!(
                    "{}, if unchanged since {}",
                    describe_record(next),
                    change.expected
                ),
                None => format!("to be removed, if unchanged since {}", change.expected),
            },
            None => dump::describe_entry(entry).join("; "),
        };
        if let Some(step) = changed.and_then(|change| steps.read(change, table)) {
            says = format!("it {step}");
        }
        if let Some(rejection) = rejection {
            says = format!("{says}: {rejection}");
        }
        Some(Event {
            position: applied.position.get(),
            kind: dump::kind(&entry.body),
            author: entry.author.to_string(),
            time: entry.written_at(),
            epoch: entry.epoch.map(|epoch| epoch.get()),
            accepted: class == EntryClass::Accepted,
            reason: rejection.map(|rejection| rejection.name()),
            says,
            before: before.map(record),
            after: after.map(record),
            fence: after.map(|row| row.fence.get()),
        })
    }

    /// Whether an entry concerns the bundle.
    fn is_about(&self, entry: &Entry) -> bool {
        match &entry.body {
            Body::Changes(changes) => changes.iter().any(|change| change.bundle == self.bundle),
            Body::CreateNamespace { namespace, .. }
            | Body::DeleteNamespace { namespace, .. }
            | Body::EndNamespace { namespace } => namespace == self.bundle.namespace(),
            Body::LeaderStarted | Body::RaiseRules { .. } => false,
        }
    }
}

fn record(row: &Row) -> String {
    describe_record(&row.record)
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let absent = || "absent".to_owned();
        let first = self.at_first.clone().unwrap_or_else(absent);
        writeln!(f, "{:>8} {first}", self.from)?;
        for event in &self.events {
            let verdict = match event.reason {
                None if !event.accepted => "notice".to_owned(),
                None => event.after.clone().unwrap_or_else(absent),
                Some(reason) => format!("REJECTED, {reason}"),
            };
            writeln!(f, "{:>8} {verdict}", event.position)?;
            write!(f, "{:9}{} {}", "", event.kind, event.author)?;
            dump::write_stamp(f, event.time, event.epoch)?;
            writeln!(f, ": {}", event.says)?;
        }
        let rejected = self
            .events
            .iter()
            .filter(|event| event.reason.is_some())
            .count();
        writeln!(
            f,
            "{}: {} since position {}, {rejected} rejected",
            self.bundle,
            count(self.events.len(), "event"),
            self.from,
        )?;
        match self.history_from {
            Some(from) => writeln!(f, "the retained history starts at {}", clock(from)),
            None => Ok(()),
        }
    }
}
