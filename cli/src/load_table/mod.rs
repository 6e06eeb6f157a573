//! Reads a table of time, shard and load, as monitoring systems and spreadsheets export it.
//!
//! The file is streamed, because a week of minutes has millions of rows. Where a cell can be read
//! in two ways, the rest of its column decides; if it does not, the table is refused.

mod columns;
mod notation;
mod records;
mod resample;
mod samples;
mod times;

use crate::Error;
use columns::Columns;
use records::Text;
use samples::Collector;
use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

/// The load of each shard in each round.
#[derive(Debug)]
pub(crate) struct LoadTable {
    /// The names of the shards, sorted.
    pub(crate) shards: Vec<String>,
    /// A row for each round, with the load of each shard. Some load is above zero.
    pub(crate) rounds: Vec<Vec<f32>>,
    /// The usual time between two samples of a shard.
    pub(crate) step: Duration,
    /// What was assumed or ignored.
    pub(crate) notes: Vec<String>,
}

/// Whether a file is meant as a table: by its header, or else by its name.
pub(crate) fn is_table(path: &Path) -> bool {
    // Opening a pipe would wait for its writer.
    if !path.is_file() {
        return false;
    }
    let name = path.to_string_lossy().to_lowercase();
    let extension = name.trim_end_matches(".gz").rsplit('.').next();
    let is_named = matches!(extension, Some("csv" | "tsv" | "xls" | "xlsx" | "ods"));
    let Ok(Ok(text)) = File::open(path).map(Text::new) else {
        return is_named;
    };
    let is_json = matches!(text.head().trim_ascii_start(), [b'{' | b'[', ..]);
    let has_header = || Columns::find(text.head()).is_ok_and(|columns| columns.are_all_named);
    !is_json && extension != Some("toml") && (is_named || has_header())
}

/// Reads a file, for rounds of this interval.
pub(crate) fn read(path: &Path, interval: Duration) -> Result<LoadTable, Error> {
    let file = File::open(path).map_err(Error::reading(path))?;
    parse(file, interval).map_err(|reason| Error::NoLoadTable {
        path: path.to_owned(),
        reason,
    })
}

pub(crate) fn parse(bytes: impl Read, interval: Duration) -> Result<LoadTable, String> {
    let text = Text::new(bytes)?;
    let columns = Columns::find(text.head())?;
    let mut records = text.records(columns.delimiter);
    let mut collector = Collector::new(&columns);
    while let Some(record) = records.next()? {
        let added = collector.add(record);
        added.map_err(|reason| at_line(record.line, reason))?;
    }
    resample::to_rounds(collector.finish()?, interval)
}

fn at_line(line: u32, reason: impl Display) -> String {
    format!("line {line}: {reason}")
}

/// A cell for a message: in quotes, and shortened.
fn quoted(cell: &str) -> String {
    let shown: String = cell.chars().take(60).collect();
    let ellipsis = if shown.len() < cell.len() { "..." } else { "" };
    format!("\"{shown}{ellipsis}\"")
}
