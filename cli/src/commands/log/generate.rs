//! `deedbook log generate`: a log of any size for tests and benchmarks.

use crate::history::{Shape, write_log};
use crate::printer::Printer;
use crate::progress::Tracker;
use crate::text::count;
use crate::{Error, Status};
use clap::Args;
use deedbook::log::file::{Durability, FileLogBuilder};
use serde::Serialize;
use std::fmt;
use std::path::PathBuf;

/// Generate a log for tests and benchmarks, some of whose changes may be invalid
///
/// The same arguments give the same changes and the same digest. Nothing is synced before the end.
#[derive(Debug, Args)]
pub(crate) struct Generate {
    /// Directory for the log, empty or new
    dir: PathBuf,
    /// Number of bundles at the start
    #[arg(long, value_name = "N", default_value_t = 1_000,
        value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    bundles: u64,
    /// Number of changes
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    changes: u64,
    /// Share of invalid changes, such as 30%
    #[arg(long, value_name = "SHARE", default_value = "0%", value_parser = percent)]
    invalid: u8,
    /// Number of brokers that write them
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(2..=100_000))]
    brokers: u32,
    /// Random seed
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
}

#[derive(Debug, Serialize)]
struct Output {
    digest: String,
    next: u64,
    rows: usize,
    namespaces: usize,
    accepted: u64,
    rejected: u64,
    seed: u64,
}

fn percent(text: &str) -> Result<u8, String> {
    let number = text.strip_suffix('%').unwrap_or(text);
    match number.parse() {
        Ok(percent) if percent <= 100 => Ok(percent),
        _ => Err("expected a whole number from 0% to 100%".to_owned()),
    }
}

impl Generate {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        crate::directory::check_unused(&self.dir)?;
        let directory = crate::directory::LogDirectory::create(&self.dir)?;
        let log = FileLogBuilder::on(directory).durability(Durability::Never);
        let log = log.open()?;
        let tracker = Tracker::records(self.changes);
        let history = write_log(&log, self.shape(), |left| {
            tracker.at(self.changes.saturating_sub(left)).is_ok()
        })?;
        drop(tracker);
        log.close();
        let left = history.left();
        if left > 0 {
            let _ = writeln!(
                printer.err,
                "interrupted: {} not written",
                count(left, "change")
            );
        }
        let table = history.table();
        printer.print(&Output {
            digest: table.digest().to_string(),
            next: table.next().get(),
            rows: table.row_count(),
            namespaces: table.namespaces().count(),
            accepted: history.accepted(),
            rejected: history.rejected(),
            seed: self.seed,
        })?;
        Ok(if left > 0 {
            Status::Interrupted
        } else {
            Status::Good
        })
    }

    fn shape(&self) -> Shape {
        Shape {
            bundles: self.bundles,
            changes: self.changes,
            invalid_percent: self.invalid,
            brokers: self.brokers,
            seed: self.seed,
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.digest)?;
        writeln!(
            f,
            "{} in {}, next position {}; {} accepted, {} rejected; seed {}",
            count(self.rows, "row"),
            count(self.namespaces, "namespace"),
            self.next,
            count(self.accepted, "change"),
            self.rejected,
            self.seed,
        )
    }
}
