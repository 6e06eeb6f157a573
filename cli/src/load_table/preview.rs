//! The first rows of a table, and statistics of their columns.

use super::HEAD_BYTES;
use super::header::Header;
use super::loads::{is_missing, quantity, with_suffix};
use super::records::Records;
use super::times::{date, is_time_of_day};
use std::collections::{HashMap, HashSet};

/// The maximum number of rows in a preview. This is enough to see three shards, if a week of
/// minutes is sorted by shard.
const ROWS_MAX: usize = 30_000;
const CELLS_MAX: usize = 200_000;

/// The maximum number of distinct cells that are examined to decide the kind of a column.
const VOTES_MAX: usize = 15;

/// What a cell holds, or most cells of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Missing,
    Text,
    Number,
    Date,
    TimeOfDay,
}

/// The first rows of a load table, stored by column. Rows that are repeated exactly count once.
pub(super) struct Preview {
    pub(super) columns: Vec<Column>,
    pub(super) rows: usize,
    /// Whether the preview includes all rows of the table.
    pub(super) is_complete: bool,
}

pub(super) struct Column {
    pub(super) index: usize,
    pub(super) kind: Kind,
    /// Whether most cells are like `250m` or `1a`, which may be loads or names.
    pub(super) has_unknown_unit: bool,
    /// The different cells, in order of their first appearance.
    pub(super) distinct: Vec<String>,
    /// For each row, an index into `distinct`.
    cells: Vec<usize>,
}

impl Kind {
    pub(super) fn of(cell: &str) -> Self {
        if quantity(cell).is_some() {
            Self::Number
        } else if is_missing(cell) {
            Self::Missing
        } else if date(cell).is_some() {
            Self::Date
        } else if is_time_of_day(cell) {
            Self::TimeOfDay
        } else {
            Self::Text
        }
    }

    pub(super) const fn is_value(self) -> bool {
        !matches!(self, Self::Missing | Self::Text)
    }
}

impl Preview {
    pub(super) fn new(head: &[u8], header: &Header) -> Self {
        let rows_max = (CELLS_MAX / header.width).clamp(2, ROWS_MAX);
        let mut records = Records::of_head(head, header.delimiter);
        let mut seen = HashSet::new();
        let mut rows = Vec::new();
        // Errors are reported when the whole table is read.
        while rows.len() < rows_max
            && let Ok(Some(record)) = records.next()
        {
            if header.is_in_body(record)
                && !header.is_repeated_by(record)
                && seen.insert(record.key())
            {
                rows.push(record.clone());
            }
        }
        let columns = (0..header.width).map(|index| {
            let cells = Vec::from_iter(rows.iter().map(|row| row.cell(index)));
            Column::new(index, cells.iter().map(AsRef::as_ref))
        });
        Self {
            columns: columns.collect(),
            rows: rows.len(),
            is_complete: rows.len() < rows_max && (head.len() as u64) < HEAD_BYTES,
        }
    }

    /// Returns how many distinct combinations of values `columns` have in the preview's rows.
    pub(super) fn combinations(&self, columns: &[&Column]) -> usize {
        if let [only] = columns {
            return only.distinct.len();
        }
        let key = |row: usize| Vec::from_iter(columns.iter().map(|column| column.cells.get(row)));
        (0..self.rows).map(key).collect::<HashSet<_>>().len()
    }

    /// Returns whether `columns` together identify the rows. Up to 10 % of duplicates are
    /// tolerated, so that they can be reported later with their line numbers.
    pub(super) fn is_key(&self, columns: &[&Column]) -> bool {
        self.combinations(columns) * 10 >= self.rows * 9
    }
}

impl Column {
    fn new<'a>(index: usize, texts: impl Iterator<Item = &'a str>) -> Self {
        let mut indexes = HashMap::new();
        let mut distinct = Vec::new();
        let mut cells = Vec::new();
        for text in texts {
            cells.push(*indexes.entry(text).or_insert_with(|| {
                distinct.push(text.to_owned());
                distinct.len() - 1
            }));
        }
        // The majority decides, so that an invalid cell is reported instead of changing the layout.
        let votes = Vec::from_iter(distinct.iter().take(VOTES_MAX).map(|text| Kind::of(text)));
        let kind = [Kind::Text, Kind::Number, Kind::TimeOfDay, Kind::Date]
            .into_iter()
            .filter(|kind| votes.contains(kind))
            .max_by_key(|kind| votes.iter().filter(|vote| *vote == kind).count());
        let voters = distinct
            .iter()
            .take(VOTES_MAX)
            .filter(|text| !is_missing(text));
        let suffixed = voters.clone().filter_map(|text| with_suffix(text));
        Self {
            index,
            has_unknown_unit: kind == Some(Kind::Text) && suffixed.count() * 2 > voters.count(),
            kind: kind.unwrap_or(Kind::Missing),
            distinct,
            cells,
        }
    }

    pub(super) fn first(&self) -> &str {
        self.distinct.first().map_or("", String::as_str)
    }

    /// For each row, its number or its date in seconds, or else NaN.
    pub(super) fn values(&self) -> Vec<f64> {
        let values = Vec::from_iter(self.distinct.iter().map(|text| value(text)));
        let rows = self.cells.iter().map(|cell| *values.get(*cell)?);
        rows.map(|value| value.unwrap_or(f64::NAN)).collect()
    }

    pub(super) fn is_idle(&self) -> bool {
        let mut values = self.distinct.iter().filter_map(|text| value(text));
        values.all(|value| value == 0.0)
    }

    pub(super) const fn varies(&self) -> bool {
        self.distinct.len() > 1
    }

    /// Returns whether the column's values appear at least twice on average, as the names of shards
    /// do.
    pub(super) const fn recurs(&self) -> bool {
        self.distinct.len() * 2 <= self.cells.len()
    }

    /// Returns whether the column has several whole numbers that all appear equally often, which
    /// loads rarely do.
    pub(super) fn cycles(&self) -> bool {
        let mut counts = vec![0_usize; self.distinct.len()];
        for cell in &self.cells {
            if let Some(count) = counts.get_mut(*cell) {
                *count += 1;
            }
        }
        let most = counts.iter().copied().max().unwrap_or(0);
        counts.len() >= 3
            && most >= 5
            && counts.iter().all(|count| count + 1 + most / 10 >= most)
            && self.distinct.iter().all(|text| text.parse::<u64>().is_ok())
    }

    /// Counts the rows in which this column differs from the previous row of the same shard.
    pub(super) fn changes_within(&self, shard: &Self) -> usize {
        let mut latest = HashMap::new();
        let rows = shard.cells.iter().zip(&self.cells);
        rows.filter(|(shard, cell)| latest.insert(*shard, *cell).is_some_and(|old| old != *cell))
            .count()
    }
}

/// Parses a number, or a date as seconds since 1970, in the American notation if both are possible.
fn value(text: &str) -> Option<f64> {
    let readings = match quantity(text) {
        Some((readings, _)) => readings,
        None => date(text)?.1,
    };
    readings.american.or(readings.european)
}
