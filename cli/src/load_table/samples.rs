//! Collects the rows of a table, in any order, into a time series for each shard.

use super::columns::{Columns, words};
use super::notation::{Evidence, NUMBER_AMBIGUITY, Notation, number};
use super::records::Record;
use super::times::Times;
use super::{at_line, quoted};
use crate::text::count;
use std::collections::HashMap;

/// The most shards of a table.
const SHARDS_MAX: usize = 100_000;

/// The longest name of a shard, in bytes.
const NAME_BYTES_MAX: usize = 1_000;

/// The largest load. It leaves room below the limit of `f32`.
const LOAD_MAX: f64 = 1e30;

/// How exports write that there is no value.
const NO_VALUE: [&str; 8] = ["", "-", "na", "n/a", "#n/a", "nan", "null", "none"];

/// The content of a table.
pub(super) struct Samples {
    /// By name. None is empty.
    pub(super) shards: Vec<Series>,
    /// The different times of all samples, in order.
    pub(super) times: Vec<u64>,
    pub(super) notes: Vec<String>,
}

pub(super) struct Series {
    pub(super) name: String,
    /// By time.
    pub(super) samples: Vec<Sample>,
}

pub(super) struct Sample {
    /// In milliseconds since the first sample of the table.
    pub(super) at: u64,
    pub(super) load: f32,
    line: u32,
}

/// A sample before the notations of its columns are known.
struct Row {
    time_index: u32,
    american_load: f32,
    european_load: f32,
    line: u32,
}

pub(super) struct Collector<'a> {
    columns: &'a Columns,
    times: Times,
    rows: HashMap<String, Vec<Row>>,
    load_evidence: Evidence,
    rows_without_load: usize,
    first_line_without_load: Option<u32>,
}

impl<'a> Collector<'a> {
    pub(super) fn new(columns: &'a Columns) -> Self {
        Self {
            columns,
            times: Times::new(&words(columns.heading(columns.time).unwrap_or_default())),
            rows: HashMap::new(),
            load_evidence: Evidence::default(),
            rows_without_load: 0,
            first_line_without_load: None,
        }
    }

    pub(super) fn add(&mut self, record: &Record) -> Result<(), String> {
        let columns = self.columns;
        let line = record.line;
        let width = record.width();
        let mut time = record.cell(columns.time);
        let shard = record.cell(columns.shard);
        let load = record.cell(columns.load);

        // Comments, and the fence of a Markdown block. A shard's name may start like those.
        let may_be_comment = width == 1 || (columns.time == 0 && !is_spreadsheet_error(&time));
        let is_comment = may_be_comment && record.cell(0).starts_with(['#', '`']);
        // Concatenated exports repeat their header.
        let is_header = columns.heading(columns.load) == Some(&load);
        if line < columns.first_line || width == 0 || is_comment || is_header {
            return Ok(());
        }
        if width > columns.width() || !record.has_cell(columns.load) {
            return Err(format!(
                "the row has {}, but the table has {} columns; check its delimiters and quotes",
                count(width, "cell"),
                columns.width()
            ));
        }
        if shard.is_empty() {
            return Err("the row names no shard; remove rows of totals or units".to_owned());
        }
        if shard.len() > NAME_BYTES_MAX {
            return Err(format!(
                "the shard's name is longer than {NAME_BYTES_MAX} bytes"
            ));
        }
        let Some(readings) = number(&load) else {
            if !NO_VALUE.iter().any(|word| load.eq_ignore_ascii_case(word)) {
                return Err(format!("the load {} is not a number", quoted(&load)));
            }
            self.rows_without_load += 1;
            self.first_line_without_load.get_or_insert(line);
            return Ok(());
        };
        let loads = [Notation::American, Notation::European].map(|notation| readings.get(notation));
        if !loads.iter().all(|load| (0.0..=LOAD_MAX).contains(load)) {
            return Err(format!(
                "the load {} is not between 0 and {LOAD_MAX:e}",
                quoted(&load)
            ));
        }
        self.load_evidence.add(readings, &load, line)?;

        if let Some(date) = columns.date
            && matches!(time.find(':'), Some(1 | 2))
        {
            time = format!("{} {time}", record.cell(date)).into();
        }
        let [american_load, european_load] = loads.map(|load| load as f32);
        let row = Row {
            time_index: self.times.add(&time, line)?,
            american_load,
            european_load,
            line,
        };
        if let Some(rows) = self.rows.get_mut(&*shard) {
            rows.push(row);
        } else if self.rows.len() < SHARDS_MAX {
            self.rows.insert(shard.into_owned(), vec![row]);
        } else {
            return Err(format!("there are more than {SHARDS_MAX} shards"));
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Samples, String> {
        let is_safe = || self.may_assume_decimal_point();
        let notation = self.load_evidence.notation(is_safe, NUMBER_AMBIGUITY)?;
        let notes = self.notes();
        let mut times = self.times.finish()?;

        let mut rows = Vec::from_iter(self.rows);
        rows.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut shards = Vec::new();
        for (name, rows) in rows {
            let samples = rows.into_iter().map(|row| Sample {
                at: times.get(row.time_index as usize).copied().unwrap_or(0),
                load: match notation {
                    Notation::American => row.american_load,
                    Notation::European => row.european_load,
                },
                line: row.line,
            });
            shards.push(Series::new(name, samples.collect())?);
        }
        times.sort_unstable();
        Ok(Samples {
            shards,
            times,
            notes,
        })
    }

    /// For a column of loads such as `1.234`, in which no cell shows the notation.
    fn may_assume_decimal_point(&self) -> bool {
        let rows = self.rows.values().flatten();
        let rows = rows.filter(|row| row.american_load > 0.0);
        let all = |test: fn(&f32, &f32) -> bool| {
            rows.clone()
                .all(|row| test(&row.american_load, &row.european_load))
        };
        // Only the ratios between loads matter.
        let scales_all_alike = all(f32::lt) || all(f32::gt);
        // Locales that mark thousands with a point separate cells with semicolons.
        let is_plain_csv = self.columns.delimiter == b',' && all(f32::le);
        scales_all_alike || is_plain_csv
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        let columns = self.columns;
        if !columns.are_all_named {
            let [time, shard, load] = [columns.time, columns.shard, columns.load].map(|at| at + 1);
            notes.push(format!(
                "columns {time}, {shard} and {load} are read as time, shard and load, from line {}",
                columns.first_line
            ));
        }
        if let Some(line) = self.first_line_without_load {
            let rows = count(self.rows_without_load, "row");
            notes.push(format!(
                "ignored {rows} without a load, the first in line {line}"
            ));
        }
        notes
    }
}

impl Series {
    fn new(name: String, mut samples: Vec<Sample>) -> Result<Self, String> {
        samples.sort_by_key(|sample| sample.at);
        let mut pairs = samples.iter().zip(samples.iter().skip(1));
        if let Some((first, second)) = pairs.find(|(first, second)| first.at == second.at) {
            let reason = format!(
                "shard {} already has a load for this time, in line {}; keep one row or their sum, \
                 or export times with their seconds and in UTC",
                quoted(&name),
                first.line
            );
            return Err(at_line(second.line, reason));
        }
        Ok(Self { name, samples })
    }
}

/// Whether a spreadsheet wrote this in place of a value: `#N/A`, `#VALUE!`, `#NAME?` or `#####`.
fn is_spreadsheet_error(cell: &str) -> bool {
    cell.strip_prefix('#').is_some_and(|rest| {
        let is_named = rest.starts_with(char::is_uppercase) && rest.ends_with(['!', '?']);
        let is_overflow = rest.len() > 1 && rest.bytes().all(|byte| byte == b'#');
        rest == "N/A" || is_named || is_overflow
    })
}
