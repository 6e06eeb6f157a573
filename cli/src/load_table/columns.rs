//! Finds the delimiter, the header and the meaning of the columns.

use super::notation::number;
use super::records::{Record, Text};
use super::times::date;
use super::{at_line, quoted};

const DELIMITERS: [u8; 4] = *b",\t;|";

/// The first words of the headings of each column. The first one is its proper name.
const TIME: &[&str] = &[
    "time",
    "timestamp",
    "ts",
    "date",
    "datetime",
    "seconds",
    "minute",
];
const SHARD: &[&str] = &["shard", "bundle", "partition", "topic", "key", "tenant"];
const LOAD: &[&str] = &[
    "load", "value", "rate", "cpu", "requests", "messages", "count",
];

/// Where the values of a table are.
#[derive(Debug, Default)]
pub(super) struct Columns {
    pub(super) delimiter: u8,
    pub(super) time: usize,
    /// A column of dates beside one of times of day.
    pub(super) date: Option<usize>,
    pub(super) shard: usize,
    pub(super) load: usize,
    /// Empty if the table has no header.
    pub(super) headings: Vec<String>,
    /// Whether the header identifies all three columns, so that nothing was inferred.
    pub(super) are_all_named: bool,
    /// The first line that may have data. Earlier ones are titles, and the header.
    pub(super) first_line: u32,
}

impl Columns {
    /// Examines the start of a table.
    pub(super) fn find(head: &[u8]) -> Result<Self, String> {
        let mut candidates = Vec::new();
        for delimiter in DELIMITERS {
            let mut records = Text::new(head)?.records(delimiter);
            // A wrong delimiter or the end of the head may cause spurious errors.
            while let Ok(Some(record)) = records.next() {
                if let Some(columns) = Self::from_header(record)? {
                    candidates.push(Self {
                        delimiter,
                        ..columns
                    });
                } else if is_data(record) {
                    let columns = Self::without_header(record);
                    candidates.extend(columns.map(|columns| Self {
                        delimiter,
                        ..columns
                    }));
                    break;
                }
            }
        }
        // A title such as "Load, by shard, time in UTC" may resemble a header.
        let best = candidates.into_iter().min_by_key(|columns| {
            let has_no_header = columns.headings.is_empty();
            (has_no_header, !columns.are_all_named, columns.first_line)
        });
        best.ok_or_else(|| {
            let reason = "expected a header with the columns time, shard and load, separated by \
                          commas, tabs or semicolons, and then a row for each time and shard";
            at_line(1, reason)
        })
    }

    fn from_header(record: &Record) -> Result<Option<Self>, String> {
        let headings = (0..record.width()).map(|index| record.cell(index).into_owned());
        let headings = Vec::from_iter(headings);
        let matches = [TIME, SHARD, LOAD].map(|names| matching(&headings, names));
        let named = matches.iter().filter(|found| !found.is_empty()).count();
        let unmatched = (0..3).find(|index| !matches.concat().contains(index));
        // Of three columns, two names are enough.
        let is_header = named == 3 || (named == 2 && headings.len() == 3 && unmatched.is_some());
        if !is_header || is_data(record) {
            return Ok(None);
        }
        let choose = |found: &[usize], name: &str| match *found {
            [] => Ok(unmatched.unwrap_or_default()),
            [index] => Ok(index),
            [one, other, ..] => {
                let [one, other] = [one, other].map(|index| quoted(&record.cell(index)));
                let reason = format!(
                    "both {one} and {other} could be the {name}; name exactly one column \"{name}\""
                );
                Err(at_line(record.line, reason))
            }
        };
        let [time, shard, load] = &matches;
        Ok(Some(Self {
            time: choose(time, "time")?,
            date: matching(&headings, &["date"]).pop(),
            shard: choose(shard, "shard")?,
            load: choose(load, "load")?,
            headings,
            are_all_named: named == 3,
            first_line: record.line + 1,
            ..Self::default()
        }))
    }

    /// Accepts a first row of a time, a name and a load. Three numbers could as well be a time and
    /// the loads of two shards.
    fn without_header(record: &Record) -> Option<Self> {
        let is_clear = record.width() == 3 && number(&record.cell(1)).is_none();
        is_clear.then(|| Self {
            time: 0,
            shard: 1,
            load: 2,
            first_line: record.line,
            ..Self::default()
        })
    }

    pub(super) fn heading(&self, index: usize) -> Option<&str> {
        self.headings.get(index).map(String::as_str)
    }

    pub(super) fn width(&self) -> usize {
        self.headings.len().max(3)
    }
}

/// Whether a row has at least a time and a load, in any columns.
fn is_data(record: &Record) -> bool {
    let cells = (0..record.width()).map(|index| record.cell(index));
    let values = cells.filter(|cell| number(cell).is_some() || date(cell).is_some());
    record.width() >= 3 && values.count() >= 2
}

/// The columns that have the proper name, or else those that start with any of the names.
fn matching(headings: &[String], names: &[&str]) -> Vec<usize> {
    let mut exact = Vec::new();
    let mut similar = Vec::new();
    for (index, heading) in headings.iter().enumerate() {
        match words(heading).as_slice() {
            [word] if names.first() == Some(&word.as_str()) => exact.push(index),
            [word, ..] if names.contains(&word.as_str()) => similar.push(index),
            _ => {}
        }
    }
    if exact.is_empty() { similar } else { exact }
}

/// The words of a heading, in lower case.
pub(super) fn words(heading: &str) -> Vec<String> {
    let words = heading.split(|c: char| !c.is_alphanumeric());
    let words = words.filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}
