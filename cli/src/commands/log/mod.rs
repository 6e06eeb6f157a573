//! `deedbook log`: inspects, checks, copies and repairs logs.

mod at;
mod backup;
mod compact;
mod continuation;
mod copy;
mod digest;
mod dump;
mod generate;
mod history;
mod repair;
mod replay;
mod schema;
mod stat;
mod verify;

use crate::engine;
use crate::interrupt;
use crate::printer::Printer;
use crate::text::one_line;
use crate::{Error, Status};
use clap::{Args, Subcommand};
use deedbook::ids::Position;
use deedbook::log::EventLog;
use deedbook::log::file::{Cut, FileLog, FileLogBuilder, ReadOnlyFileLog, inspect};
use deedbook::state::Record;
use deedbook::storage::FsStorage;
use deedbook::table::Table;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug, Subcommand)]
pub(crate) enum Log {
    Stat(stat::Stat),
    Dump(dump::Dump),
    History(history::History),
    At(at::At),
    Digest(digest::Digest),
    Verify(verify::Verify),
    Compact(compact::Compact),
    Copy(copy::Copy),
    Backup(backup::Backup),
    Restore(backup::Restore),
    Repair(repair::Repair),
    Generate(generate::Generate),
    Schema(schema::Schema),
}

/// The argument that names a log: its directory or, for some subcommands, its address.
#[derive(Debug, Args)]
struct Directory {
    /// Log directory
    dir: PathBuf,
}

/// The arguments of a subcommand that rebuilds ownership from a log.
#[derive(Debug, Args)]
struct Source {
    #[command(flatten)]
    directory: Directory,
    /// Skip damaged snapshots: use the newest intact one and the entries after it
    #[arg(long)]
    skip_damaged_snapshots: bool,
}

impl Log {
    pub(crate) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        // From here on, Ctrl-C stops a command only where it leaves no partial result.
        interrupt::flag();
        match self {
            Self::Stat(command) => command.run(printer),
            Self::Dump(command) => command.run(printer),
            Self::History(command) => command.run(printer),
            Self::At(command) => command.run(printer),
            Self::Digest(command) => command.run(printer),
            Self::Verify(command) => command.run(printer),
            Self::Compact(command) => command.run(printer),
            Self::Generate(command) => command.run(printer),
            Self::Schema(command) => command.run(printer),
            Self::Copy(command) => command.run(printer),
            Self::Backup(command) => command.run(printer),
            Self::Restore(command) => command.run(printer),
            Self::Repair(command) => command.run(printer),
        }
    }
}

impl Directory {
    fn storage(&self) -> Result<Arc<FsStorage>, Error> {
        engine::require_directory(&self.dir)?;
        Ok(Arc::new(FsStorage::existing(&self.dir)?))
    }

    fn stat(&self) -> Result<inspect::Stat, Error> {
        Ok(inspect::stat(&*self.storage()?)?)
    }

    /// Opens the log if the argument is the address of a server. Returns `None` for a directory.
    fn open_shared(&self) -> Result<Option<Arc<dyn EventLog>>, Error> {
        engine::open(&self.dir)
    }
}

impl Source {
    /// Opens the log for reading. For a log in files, also returns the position of its end.
    fn open(&self) -> Result<(Arc<dyn EventLog>, Option<Position>), Error> {
        if let Some(log) = self.directory.open_shared()? {
            return Ok((log, None));
        }
        let end = self.directory.stat()?.end;
        Ok((Arc::new(self.open_read_only()?), Some(end)))
    }

    fn configure(&self, builder: FileLogBuilder) -> FileLogBuilder {
        if self.skip_damaged_snapshots {
            builder.without_damaged_snapshots()
        } else {
            builder
        }
    }

    fn open_read_only(&self) -> Result<ReadOnlyFileLog, Error> {
        engine::require_directory(&self.directory.dir)?;
        let builder = self.configure(FileLog::builder(&self.directory.dir));
        Ok(builder.open_read_only()?)
    }
}

/// Counts the bundles of a table, without the rows that split or merged bundles have left behind.
fn bundle_count(table: &Table) -> usize {
    let rows = table.rows();
    rows.filter(|(_, row)| row.record != Record::Deleted)
        .count()
}

/// A torn write at the end of a log, in words.
fn torn(cut: &Cut) -> String {
    let path = one_line(&cut.path.to_string_lossy()).into_owned();
    format!("{path} from byte {} on, {} bytes", cut.offset, cut.bytes)
}

/// Describes the range of positions `first..end`.
fn positions(first: u64, end: u64) -> String {
    if end <= first {
        return "no records".to_owned();
    }
    format!("positions {first} to {}", end - 1)
}

/// Returns the position before `next`, or zero if there is none.
fn before(next: Position) -> Position {
    Position::new(next.get().saturating_sub(1))
}

/// The name of a file without its directory.
fn file_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::positions;

    #[test]
    fn range_never_runs_backwards() {
        assert_eq!(positions(1, 1), "no records");
        assert_eq!(positions(1, 2), "positions 1 to 1");
        assert_eq!(positions(5, 9), "positions 5 to 8");
    }
}
