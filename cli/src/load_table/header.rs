//! Finds the delimiter and the header, among titles and other rows above the data.

use super::headings::{Match, Role};
use super::loads::{is_missing, with_suffix};
use super::preview::Kind;
use super::quoted;
use super::records::{Record, Records};

const DELIMITERS: [u8; 4] = *b",\t;|";

/// The maximum number of rows that are searched for the header. The search ends earlier once enough
/// rows have values.
const ROWS_MAX: usize = 1_000;
const DATA_ROWS_MAX: usize = 40;

/// The minimum number of columns: a time, a shard and a load, or a time and two shards.
const COLUMNS_MIN: usize = 3;

pub(super) const EXPECTED: &str = "expected a header, and then rows of time, shard and load, or \
    of a time and the load of each shard, separated by commas, tabs or semicolons";

pub(super) const SINGLE_SERIES: &str = "it has only one series, but balancing needs the load of \
    several shards over time; export all of them (in Grafana, choose \"Series joined by time\")";

/// The delimiter and headings of a table, and the line at which its data begins.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) delimiter: u8,
    /// The heading of each column. The list is empty if the table has no header.
    pub(super) headings: Vec<String>,
    /// The line of the headings, or else of the first row.
    pub(super) line: u32,
    pub(super) width: usize,
    /// Whether most rows have the same shape, unlike the lines of a log.
    pub(super) has_regular_rows: bool,
    first_data_line: u32,
}

/// A row with the kinds of its cells.
struct Row {
    record: Record,
    kinds: Vec<Kind>,
    /// The number of cells with a number or a time.
    values: usize,
}

impl Header {
    /// Examines the start of a table.
    pub(super) fn find(head: &[u8]) -> Result<Self, String> {
        // A wrong delimiter leaves values joined to their neighbours.
        let splits = DELIMITERS.map(|delimiter| (delimiter, first_rows(head, delimiter)));
        let best = splits.iter().rev().max_by_key(|(_, rows)| {
            let data = rows.iter().filter(|row| row.may_be_data());
            data.take(DATA_ROWS_MAX)
                .map(|row| row.values)
                .sum::<usize>()
        });
        best.and_then(|(delimiter, rows)| Self::among(rows, *delimiter))
            .ok_or_else(|| {
                if is_single_series(head) {
                    SINGLE_SERIES.to_owned()
                } else {
                    format!("it has no row with a load; {EXPECTED}")
                }
            })
    }

    fn among(rows: &[Row], delimiter: u8) -> Option<Self> {
        // Titles and headings may have values too, so a later row is the model of the data.
        let data = Vec::from_iter(rows.iter().filter(|row| row.may_be_data()));
        let later = data.iter().skip(data.len() / 2);
        let model = later.rev().max_by_key(|row| row.values)?;

        let header = header_row(rows, model).map(|row| &row.record);
        let header_line = header.map_or(0, |record| record.line);
        let first = rows.iter().find(|row| {
            let is_data = match header {
                Some(_) => row.values > 0,
                None => row.may_be_data() && row.values >= model.values.min(2),
            };
            is_data && row.record.line > header_line
        });
        let first = &first?.record;

        let body = rows.iter().filter(|row| row.record.line >= first.line);
        let is_regular = |row: &&Row| {
            row.resembles(model)
                || (row.kinds.len() == model.kinds.len() && row.has_time_and_load())
        };
        let regular = body.clone().filter(is_regular).count();
        let top = header.unwrap_or(first);
        let headings = header.iter().flat_map(|record| record.cells());
        let mut headings = Vec::from_iter(headings.map(String::from));
        // Below several rows of labels, pandas names the first column in a row of its own.
        let next = rows.iter().find(|row| row.record.line == header_line + 1);
        if let Some(next) = next.filter(|row| row.kinds == [Kind::Text] && model.kind(0).is_value())
            && let Some(corner) = headings.first_mut()
            && Role::Time.matches(corner) == Match::None
        {
            *corner = next.record.cell(0).into_owned();
        }
        Some(Self {
            delimiter,
            headings,
            line: top.line,
            width: top.width().max(COLUMNS_MIN),
            has_regular_rows: model.has_time_and_load() && regular * 2 > body.count(),
            first_data_line: first.line,
        })
    }

    /// Returns the heading of a column, or an empty string if it has none.
    pub(super) fn heading(&self, column: usize) -> &str {
        self.headings.get(column).map_or("", String::as_str)
    }

    /// Names a column for a message, by its heading or else by its number.
    pub(super) fn label(&self, column: usize) -> String {
        match self.heading(column) {
            "" => format!("column {}", column + 1),
            heading => quoted(heading),
        }
    }

    /// Whether a row is data, or a repeated header.
    pub(super) fn is_in_body(&self, record: &Record) -> bool {
        record.line >= self.first_data_line && !record.is_decoration()
    }

    /// Returns whether a row repeats the header. Concatenated exports repeat their header, and its
    /// byte order mark.
    pub(super) fn is_repeated_by(&self, record: &Record) -> bool {
        let mut headings = self.headings.iter().enumerate().rev();
        !self.headings.is_empty()
            && headings.all(|(column, heading)| {
                let cell = record.cell(column);
                match cell.strip_prefix('\u{feff}') {
                    Some(marked) => marked.trim_matches('"') == heading,
                    None => cell == *heading,
                }
            })
    }
}

impl Row {
    fn new(record: &Record) -> Self {
        let kinds = Vec::from_iter(record.cells().map(|cell| Kind::of(&cell)));
        Self {
            record: record.clone(),
            values: kinds.iter().filter(|kind| kind.is_value()).count(),
            kinds,
        }
    }

    fn kind(&self, column: usize) -> Kind {
        self.kinds.get(column).copied().unwrap_or(Kind::Missing)
    }

    fn value_columns(&self) -> impl Iterator<Item = usize> {
        (0..self.kinds.len()).filter(|column| self.kind(*column).is_value())
    }

    fn is_comment(&self) -> bool {
        self.record.cell(0).starts_with('#')
    }

    /// Returns whether the row has at least two values, which could be a time and a load. The load
    /// may have an unknown unit.
    fn has_time_and_load(&self) -> bool {
        let is_load = |cell: &str| Kind::of(cell) == Kind::Text && with_suffix(cell).is_some();
        self.values >= 2 || (self.values == 1 && self.record.cells().any(|cell| is_load(&cell)))
    }

    fn may_be_data(&self) -> bool {
        self.values > 0 && self.record.has_cell(COLUMNS_MIN - 1)
    }

    /// Returns whether this row has the same kinds of values as `model`, a typical row of data.
    /// Values may be missing, except for the first one and, if `model` has several, one more. So a
    /// title that is only a date does not match.
    fn resembles(&self, model: &Self) -> bool {
        let mut matches = 0;
        for column in model.value_columns() {
            if self.kind(column) == model.kind(column) {
                matches += 1;
            } else if matches == 0 || self.kind(column) != Kind::Missing {
                return false;
            }
        }
        self.may_be_data() && matches >= model.values.min(2)
    }

    /// Returns whether this row could be the header above the data row `model`. Headings can be the
    /// numbers of shards, so a number rules this out only above the first value of `model`.
    fn may_be_header_of(&self, model: &Self) -> bool {
        let first = model.value_columns().next().unwrap_or(0);
        self.kinds.len() >= COLUMNS_MIN
            && !self.kind(first).is_value()
            && !self.kinds.contains(&Kind::Date)
    }

    /// Counts the columns in which this row has text and the data row `model` has a number or a
    /// time. The first column always counts, because its heading may be empty.
    fn labels_above(&self, model: &Self) -> usize {
        let is_label = |column: &usize| *column == 0 || self.kind(*column) == Kind::Text;
        model.value_columns().filter(is_label).count()
    }
}

/// Whether most rows have only a time and a load.
pub(super) fn is_single_series(head: &[u8]) -> bool {
    DELIMITERS.into_iter().any(|delimiter| {
        let rows = first_rows(head, delimiter);
        let pairs = rows
            .iter()
            .filter(|row| row.kinds.len() == 2 && row.has_time_and_load());
        pairs.count() * 2 > rows.len()
    })
}

/// Returns the header: the row above the data that labels the most values of `model`, a typical row
/// of data. If the table has a column for each shard, and further rows of labels follow that row,
/// returns the last such row instead.
fn header_row<'a>(rows: &'a [Row], model: &Row) -> Option<&'a Row> {
    let above = rows.iter().take_while(|row| !row.resembles(model));
    let header = above
        .clone()
        .filter(|row| row.may_be_header_of(model))
        .max_by_key(|row| (row.labels_above(model), !row.is_comment()));
    // CloudWatch and pandas write several rows of labels. The last names the shards, which may
    // be numbers.
    let is_last_label = |row: &&Row| {
        let is_below = header.is_some_and(|header| header.record.line < row.record.line);
        let corner = row.record.cell(0);
        let is_word = !is_missing(&corner)
            && corner
                .chars()
                .all(|c| c.is_alphabetic() || "_ ".contains(c));
        let is_wide = model.kind(0).is_value() && !model.kinds.contains(&Kind::Text);
        is_below && is_word && is_wide && row.may_be_header_of(model)
    };
    above.filter(is_last_label).last().or(header)
}

fn first_rows(head: &[u8], delimiter: u8) -> Vec<Row> {
    let mut rows = Vec::new();
    if !head.contains(&delimiter) {
        return rows;
    }
    let mut records = Records::of_head(head, delimiter);
    let mut data_rows = 0;
    // A wrong delimiter or the end of the head may cause spurious errors.
    while rows.len() < ROWS_MAX
        && data_rows < DATA_ROWS_MAX
        && let Ok(Some(record)) = records.next()
    {
        if !record.is_decoration() {
            let row = Row::new(record);
            data_rows += usize::from(row.values >= 2);
            rows.push(row);
        }
    }
    rows
}
