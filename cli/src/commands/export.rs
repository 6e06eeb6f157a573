//! `deedbook export pulsar`: a log as ownership events of Apache Pulsar.

use crate::printer::Printer;
use crate::progress::Tracker;
use crate::text::{count, one_line, warn};
use crate::{Error, Status};
use clap::{Args, Subcommand};
use deedbook::internal::EntryClass;
use deedbook::log::file::{FileLog, inspect};
use deedbook::pulsar::ownership::Exporter;
use deedbook::storage::FsStorage;
use deedbook::table::{Reader, ReaderEvent, RowChange};
use serde::Serialize;
use std::fmt;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Debug, Subcommand)]
pub(crate) enum Export {
    Pulsar(Pulsar),
}

/// Write a log as Apache Pulsar ownership events, one JSON object per line
///
/// Starts from the newest snapshot, if there is one, and omits rejected changes. The events are
/// valid under both Apache Pulsar's rules and deedbook's; `deedbook import pulsar` reads them.
/// Without --out they go to standard output, also with --json.
#[derive(Debug, Args)]
pub(crate) struct Pulsar {
    /// Log directory
    dir: PathBuf,
    /// Write the events into this new file, and print a summary
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Debug, Default, Serialize)]
struct Output {
    file: String,
    /// Where reading began: the horizon of a snapshot, or the first position.
    from: u64,
    /// The next position that will be written.
    next: u64,
    events: u64,
    removals: u64,
    forced: u64,
    /// The number of rejected entries, which the export omits.
    rejected: u64,
    /// Whether entries were trimmed before they could be read.
    #[serde(skip)]
    is_overtaken: bool,
}

impl Pulsar {
    pub(crate) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        crate::engine::require_directory(&self.dir)?;
        let reader = Reader::new(Arc::new(FileLog::open_read_only(&self.dir)?));
        let mut output = Output {
            from: 1,
            ..Output::default()
        };
        // Only the progress bar needs the end. If damage hides it, the events before are exported.
        let stat = inspect::stat(&FsStorage::existing(&self.dir)?);
        let end = stat.map_or(0, |stat| stat.end.get());
        let is_whole = match &self.out {
            None => {
                let tracker = Tracker::printed_records(end);
                output.write(reader, &tracker, &mut *printer.out, Error::Write)?
            }
            Some(path) => {
                output.file = path.display().to_string();
                let file = File::create_new(path).map_err(Error::writing(path))?;
                let is_whole =
                    output.write(reader, &Tracker::records(end), file, Error::writing(path))?;
                printer.print(&output)?;
                is_whole
            }
        };
        if output.is_overtaken {
            let warning =
                "a compaction overtook the export, so some changes appear only as their result";
            warn(printer.err, warning);
        }
        if is_whole {
            return Ok(Status::Good);
        }
        let events = count(output.events, "event");
        let _ = writeln!(printer.err, "interrupted after {events}");
        Ok(Status::Interrupted)
    }
}

impl Output {
    /// Reads the log to its end and writes its events. Returns false after Ctrl-C.
    fn write(
        &mut self,
        mut reader: Reader,
        tracker: &Tracker,
        to: impl Write,
        failed: impl Fn(std::io::Error) -> Error,
    ) -> Result<bool, Error> {
        let mut to = BufWriter::new(to);
        let mut exporter = Exporter::new();
        let mut is_whole = true;
        while let Some(event) = reader.poll()? {
            let changes = match event {
                ReaderEvent::Applied { entry, applied } => {
                    let rejection = EntryClass::of(&entry, &applied).rejection();
                    self.rejected += u64::from(rejection.is_some());
                    applied.outcome.unwrap_or_default()
                }
                ReaderEvent::Jumped { to, changes, .. } => {
                    if self.events == 0 {
                        self.from = to.get();
                    } else {
                        self.is_overtaken = true;
                    }
                    changes
                }
                ReaderEvent::CaughtUp { .. } => break,
                ReaderEvent::Member { .. } => continue,
            };
            let written = self.write_events(&mut exporter, &changes, &mut to);
            written.map_err(&failed)?;
            if tracker.at(reader.table().next().get()).is_err() {
                is_whole = false;
                break;
            }
        }
        self.next = reader.table().next().get();
        to.flush().map_err(&failed)?;
        Ok(is_whole)
    }

    fn write_events(
        &mut self,
        exporter: &mut Exporter,
        changes: &[RowChange],
        to: &mut impl Write,
    ) -> std::io::Result<()> {
        for event in exporter.events(changes) {
            self.events += 1;
            match &event.observed {
                None => self.removals += 1,
                Some(observed) => self.forced += u64::from(observed.record.forced),
            }
            serde_json::to_writer(&mut *to, &event)?;
            to.write_all(b"\n")?;
        }
        Ok(())
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {} ({}, {} forced) from position {} to before {}; {} rejected and omitted",
            one_line(&self.file),
            count(self.events, "event"),
            count(self.removals, "removal"),
            self.forced,
            self.from,
            self.next,
            count(self.rejected, "change"),
        )
    }
}
