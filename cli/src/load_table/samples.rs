//! Collects the rows of a table, in any order, into a time series for each shard.

use super::columns::{Columns, Layout};
use super::header::Header;
use super::headings::words;
use super::loads::{Loads, Separator, is_missing};
use super::notation::Notation;
use super::records::Record;
use super::times::Times;
use super::totals::is_called_total;
use super::{at_line, quoted, some_shards};
use crate::text::count;
use std::collections::HashMap;

/// The maximum number of shards in a table.
const SHARDS_MAX: usize = 100_000;

/// The maximum number of samples in a table, including missing ones. Each takes 17 bytes of memory.
const SAMPLES_MAX: usize = 25_000_000;

/// The longest name of a shard, in bytes.
const NAME_BYTES_MAX: usize = 1_000;

/// The samples of all shards in a load table, with what is known about how to interpret them.
pub(super) struct Samples {
    /// The series of all shards, sorted by name. Each has at least one load.
    pub(super) shards: Vec<Series>,
    /// The different times of all samples, in order, in milliseconds since the first load.
    pub(super) times: Vec<u64>,
    /// Whether each load is known to hold until the shard's next sample, however late that is.
    pub(super) is_continuous: bool,
    /// Whether the cells have a unit such as `req/s` or `%`.
    pub(super) has_rate_unit: bool,
    /// The value of the last digit, summed over all loads that were shortened for display. For
    /// example, `1.42 K` adds 10.
    pub(super) rounding: f64,
    pub(super) notes: Vec<String>,
}

pub(super) struct Series {
    pub(super) name: String,
    /// The samples of the shard, sorted by time.
    pub(super) samples: Vec<Sample>,
}

#[derive(Clone, Copy)]
pub(super) struct Sample {
    /// The time of the sample, in milliseconds since the first load of the table.
    pub(super) at: u64,
    /// The load, or NaN if it is missing. The differences of a large counter need double precision.
    pub(super) load: f64,
}

/// A series before the notations of times and loads are known.
#[derive(Default)]
struct RawSeries {
    name: String,
    samples: Vec<RawSample>,
    /// For each sample, the [`Separator`] in the text of its load, such as the comma in `1,234`. As
    /// a field of [`RawSample`], a separator would take eight times the memory because of padding.
    separators: Vec<Separator>,
}

struct RawSample {
    time_index: u32,
    line: u32,
    load: f64,
}

pub(super) struct Collector<'a> {
    header: &'a Header,
    columns: &'a Columns,
    times: Times,
    loads: Loads,
    shards: Vec<RawSeries>,
    shard_indexes: HashMap<String, usize>,
    previous_shard: usize,
    sample_count: usize,
    total_rows: usize,
}

impl<'a> Collector<'a> {
    pub(super) fn new(header: &'a Header, columns: &'a Columns) -> Self {
        Self {
            header,
            columns,
            times: Times::new(&words(header.heading(columns.time))),
            loads: Loads::default(),
            shards: Vec::new(),
            shard_indexes: HashMap::new(),
            previous_shard: 0,
            sample_count: 0,
            total_rows: 0,
        }
    }

    pub(super) fn add(&mut self, record: &Record) -> Result<(), String> {
        if !self.header.is_in_body(record) {
            return Ok(());
        }
        let mut time = record.cell(self.columns.time);
        if let Some(date) = self.columns.date {
            time = format!("{} {time}", record.cell(date)).into();
        }
        let time = match self.times.add(&time, record.line) {
            Err(_) if self.header.is_repeated_by(record) || self.is_comment(record) => {
                return Ok(());
            }
            // A pivot table ends with the sum of each column.
            Err(_) if is_called_total(&time) => {
                self.total_rows += 1;
                return Ok(());
            }
            time => time,
        };
        match &self.columns.layout {
            Layout::Long { shard, load } => {
                self.check_width(record, *load)?;
                let name = match shard.as_slice() {
                    [column] => record.cell(*column),
                    columns => {
                        let parts = columns.iter().map(|column| record.cell(*column));
                        Vec::from_iter(parts).join("/").into()
                    }
                };
                let shard = self.shard_index(&name)?;
                let load = record.cell(*load);
                match time {
                    // A row with neither a valid time nor a load is skipped. It may be a label
                    // below the data.
                    Err(_) if is_missing(&load) => {}
                    time => self.push(shard, time?, &load, record.line)?,
                }
            }
            Layout::Wide { shards } => {
                self.check_width(record, shards.last().copied().unwrap_or(0))?;
                if self.shards.is_empty() {
                    for column in shards {
                        self.shard_index(self.header.heading(*column))?;
                    }
                }
                let time = time?;
                for (shard, column) in shards.iter().enumerate() {
                    self.push(shard, time, &record.cell(*column), record.line)?;
                }
            }
        }
        Ok(())
    }

    fn is_comment(&self, record: &Record) -> bool {
        let first = record.cell(0);
        // In any other column, this could be the start of a shard's name.
        self.columns.time == 0 && first.starts_with('#') && !is_spreadsheet_error(&first)
    }

    fn check_width(&self, record: &Record, last_load: usize) -> Result<(), String> {
        let columns = self.header.width;
        let is_too_wide = record.has_cell(columns) && record.width() > columns;
        if is_too_wide || !record.has_cell(last_load) {
            return Err(format!(
                "the row has {}, but the table has {columns} columns; check its delimiters and quotes",
                count(record.width(), "cell"),
            ));
        }
        Ok(())
    }

    fn shard_index(&mut self, name: &str) -> Result<usize, String> {
        // Rows are usually sorted by time or by shard, which saves hashing the name.
        let has_name = |index: usize| {
            self.shards
                .get(index)
                .is_some_and(|shard| shard.name == name)
        };
        if has_name(self.previous_shard + 1) {
            self.previous_shard += 1;
        } else if !has_name(self.previous_shard) {
            self.previous_shard = match self.shard_indexes.get(name) {
                Some(index) => *index,
                None => self.add_shard(name)?,
            };
        }
        Ok(self.previous_shard)
    }

    fn add_shard(&mut self, name: &str) -> Result<usize, String> {
        if name.is_empty() {
            return Err("the row names no shard; remove rows of totals or units".to_owned());
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(format!(
                "the shard's name is longer than {NAME_BYTES_MAX} bytes"
            ));
        }
        let index = self.shards.len();
        if index == SHARDS_MAX {
            return Err(format!("there are more than {SHARDS_MAX} shards"));
        }
        self.shard_indexes.insert(name.to_owned(), index);
        self.shards.push(RawSeries {
            name: name.to_owned(),
            ..RawSeries::default()
        });
        Ok(index)
    }

    fn push(&mut self, shard: usize, time_index: u32, cell: &str, line: u32) -> Result<(), String> {
        self.sample_count += 1;
        if self.sample_count > SAMPLES_MAX {
            return Err(format!(
                "there are more than {SAMPLES_MAX} samples; export a shorter time or a longer step"
            ));
        }
        let (load, separator) = self.loads.add(cell, line)?;
        if !load.is_nan() {
            self.times.mark_loaded(time_index);
        }
        if let Some(series) = self.shards.get_mut(shard) {
            series.samples.push(RawSample {
                time_index,
                line,
                load,
            });
            series.separators.push(separator);
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Samples, String> {
        let notation = self.loads.notation(self.header.delimiter)?;
        let timeline = self.times.finish()?;
        let mut notes = vec![self.columns.describe(self.header), timeline.period];

        self.shards.sort_by(|a, b| a.name.cmp(&b.name));
        let mut shards = Vec::new();
        let mut empty = Vec::new();
        let mut repeats = 0;
        for raw in self.shards {
            if raw.samples.iter().all(|sample| sample.load.is_nan()) {
                empty.push(raw.name);
            } else {
                shards.push(raw.resolve(&timeline.offsets, notation, &mut repeats)?);
            }
        }
        if let Some(shards) = some_shards(&empty) {
            notes.push(format!("ignored {shards} without any value"));
        }
        if self.total_rows > 0 {
            notes.push(format!(
                "ignored {} of totals",
                count(self.total_rows, "row")
            ));
        }
        if repeats > 0 {
            notes.push(format!(
                "ignored {}",
                count(repeats, "exactly repeated sample")
            ));
        }
        let mut times = Vec::from_iter(timeline.offsets.into_iter().flatten());
        times.sort_unstable();
        Ok(Samples {
            shards,
            times,
            is_continuous: false,
            has_rate_unit: self.loads.has_rate_unit(),
            rounding: self.loads.rounding(notation),
            notes,
        })
    }
}

impl RawSeries {
    /// Sorts the samples by time. Exact duplicates are dropped, and counted in `repeats`.
    fn resolve(
        mut self,
        offsets: &[Option<u64>],
        notation: Notation,
        repeats: &mut usize,
    ) -> Result<Series, String> {
        if notation == Notation::European {
            for (sample, separator) in self.samples.iter_mut().zip(self.separators) {
                sample.load = separator.in_european(sample.load);
            }
        }
        let offset = |raw: &RawSample| *offsets.get(raw.time_index as usize)?;
        self.samples.sort_by_key(offset);

        let mut samples: Vec<Sample> = Vec::with_capacity(self.samples.len());
        let mut previous_line = 0;
        for raw in &self.samples {
            let Some(at) = offset(raw) else { continue };
            match samples.last_mut().filter(|previous| previous.at == at) {
                None => samples.push(Sample { at, load: raw.load }),
                Some(_) if raw.load.is_nan() => continue,
                Some(previous) if previous.load.is_nan() => previous.load = raw.load,
                Some(previous) if previous.load == raw.load => *repeats += 1,
                Some(_) => {
                    let reason = format!(
                        "shard {} already has a load for this time, in line {previous_line}; keep \
                         one row or their sum, export times with their seconds and in UTC, or name \
                         the shard's columns, as in --columns time,topic+partition,load",
                        quoted(&self.name),
                    );
                    return Err(at_line(raw.line, reason));
                }
            }
            previous_line = raw.line;
        }
        Ok(Series {
            name: self.name,
            samples,
        })
    }
}

/// Returns whether `cell` is an error that a spreadsheet wrote in place of a value, such as `#N/A`,
/// `#VALUE!`, `#NAME?` or `#####`.
fn is_spreadsheet_error(cell: &str) -> bool {
    cell.strip_prefix('#').is_some_and(|rest| {
        let is_named = rest.starts_with(char::is_uppercase) && rest.ends_with(['!', '?']);
        let is_overflow = rest.len() > 1 && rest.bytes().all(|byte| byte == b'#');
        rest == "N/A" || is_named || is_overflow
    })
}
