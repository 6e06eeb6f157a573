//! Reads a table of load, as monitoring systems and spreadsheets export it.
//!
//! The file is streamed, because a week of minutes has millions of rows. Its start shows the
//! delimiter and the header (`header`), and what the columns mean (`preview`, `columns`,
//! `contradictions`). The rows then become a time series for each shard (`samples`, `counters`,
//! `missing`), and those become rounds (`resample`, `totals`). Each step reports what it assumed in
//! a note, and refuses a table that can be read in two ways.

mod columns;
mod contradictions;
mod counters;
mod header;
mod headings;
mod loads;
mod missing;
mod notation;
mod preview;
mod records;
mod resample;
mod samples;
mod times;
mod totals;

use crate::Error;
use crate::input::Input;
use crate::text::count;
use crate::toml_input::parse as parse_toml;
use clap::Args;
use columns::Columns;
use counters::Values;
use header::Header;
use records::Records;
use samples::Collector;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

/// The maximum number of bytes at the start of a table from which its layout is inferred.
const HEAD_BYTES: u64 = 4 << 20;

/// The number of bytes at the start of a stream that are examined to recognise formats other than a
/// table.
const START_BYTES: usize = 16 << 10;

/// The load of each shard in each round.
#[derive(Debug)]
pub(crate) struct LoadTable {
    /// The names of the shards, sorted.
    pub(crate) shards: Vec<String>,
    /// A row for each round, with the load of each shard. Some load is above zero.
    pub(crate) rounds: Vec<Vec<f32>>,
    /// The usual time between two samples of a shard.
    pub(crate) step: Duration,
    /// What was read, assumed or ignored.
    pub(crate) notes: Vec<String>,
}

/// Overrides what is otherwise inferred from a table.
#[derive(Debug, Default, Args)]
pub(crate) struct TableFlags {
    /// Columns of a table of load, by heading or number; TIME alone if each shard has a column.
    /// SHARD may join columns, as in topic+partition [default: inferred]
    #[arg(long, value_name = "TIME[,SHARD,LOAD]")]
    pub(crate) columns: Option<String>,
    /// Whether a table of load holds rates or running totals [default: inferred]
    #[arg(long, value_name = "KIND")]
    pub(crate) values: Option<Values>,
}

/// Decodes the start of a stream that may be a table.
pub(crate) fn open<'a>(bytes: impl Read + 'a) -> io::Result<Input<'a>> {
    Input::decode(bytes, HEAD_BYTES)
}

/// Whether a file is meant as a table, by its name or its content.
pub(crate) fn is_table(path: &Path) -> bool {
    let name = path.to_string_lossy().to_lowercase();
    let extension = name.trim_end_matches(".gz").rsplit('.').next();
    // Opening a pipe would wait for its writer.
    if !path.is_file() || extension == Some("toml") {
        return false;
    }
    let is_named = matches!(extension, Some("csv" | "tsv" | "xls" | "xlsx" | "ods"));
    match File::open(path).and_then(open) {
        Ok(input) => has_table(&input, is_named),
        Err(_) => is_named,
    }
}

/// Returns whether a stream should be read as a load table. If `is_expected` is set, only JSON
/// other than a query result is ruled out.
pub(crate) fn has_table(input: &Input<'_>, is_expected: bool) -> bool {
    let start = start_of(input);
    if start.starts_with(['{', '[']) {
        return is_query_result(&start);
    }
    if is_expected {
        return true;
    }
    let is_tabular = match Header::find(input.head()) {
        Ok(header) => header.has_regular_rows,
        Err(_) => header::is_single_series(input.head()),
    };
    is_tabular && parse_toml::<toml::Table>(&start).is_err()
}

/// Reads a table, and resamples it to rounds of this interval. If `opened` is given, that stream is
/// read instead of the file.
pub(crate) fn read(
    path: &Path,
    opened: Option<Input<'_>>,
    flags: &TableFlags,
    interval: Duration,
) -> Result<LoadTable, Error> {
    let input = match opened {
        Some(input) => input,
        None => File::open(path)
            .and_then(open)
            .map_err(Error::reading(path))?,
    };
    parse(input, flags, interval).map_err(|reason| Error::NoLoadTable {
        path: path.to_owned(),
        reason,
    })
}

pub(crate) fn parse(
    input: Input<'_>,
    flags: &TableFlags,
    interval: Duration,
) -> Result<LoadTable, String> {
    let start = start_of(&input);
    if start.contains('\0') {
        return Err("it is binary; save it as CSV in UTF-8".to_owned());
    }
    if is_query_result(&start) {
        let reason = "it is the JSON result of a query; convert it to CSV as in docs/simulating.md";
        return Err(reason.to_owned());
    }
    let header = Header::find(input.head())?;
    let columns = Columns::find(input.head(), &header, flags.columns.as_deref())?;

    let mut records = Records::of_input(input, header.delimiter);
    let mut collector = Collector::new(&header, &columns);
    while let Some(record) = records.next()? {
        let added = collector.add(record);
        added.map_err(|reason| at_line(record.line, reason))?;
    }
    let mut samples = collector.finish()?;
    counters::convert(&mut samples, flags.values, columns.load_heading(&header))?;
    missing::fill(&mut samples);
    let mut table = resample::to_rounds(samples, interval)?;
    totals::check(&mut table);
    Ok(table)
}

fn start_of(input: &Input<'_>) -> String {
    let head = input.head().trim_ascii_start();
    String::from_utf8_lossy(head.get(..START_BYTES).unwrap_or(head)).into_owned()
}

/// Returns whether `start` is the beginning of a JSON query result from Prometheus or CloudWatch.
fn is_query_result(start: &str) -> bool {
    let keys = ["\"resultType\"", "\"MetricDataResults\""];
    start.starts_with('{') && keys.iter().any(|key| start.contains(key))
}

fn at_line(line: u32, reason: impl Display) -> String {
    format!("line {line}: {reason}")
}

/// Quotes a cell for a message, shortened to 60 characters.
fn quoted(cell: &str) -> String {
    let shown: String = cell.chars().take(60).collect();
    let ellipsis = if shown.len() < cell.len() { "..." } else { "" };
    format!("\"{shown}{ellipsis}\"")
}

/// Describes shards for a note, as in `3 shards such as "a"`. Returns `None` for an empty list.
fn some_shards(names: &[impl AsRef<str>]) -> Option<String> {
    let first = quoted(names.first()?.as_ref());
    Some(match names.len() {
        1 => format!("shard {first}"),
        all => format!("{} such as {first}", count(all, "shard")),
    })
}
