//! Formats tables as text and as HTML. Piped output has one line for each row, so that other
//! programs can search it.

use super::{WIDTH_MAX, one_line, terminal_width, wrap};
use comfy_table::{CellAlignment, ColumnConstraint, LineStyle, Width, presets};
use std::fmt::{self, Display, Formatter};

/// The width of a column's padding and of the gap to the next column.
const GAP: usize = 3;

/// The placeholder for a non-breaking space.
const NO_BREAK: &str = "\u{a0}";

/// The heading of a column, and its alignment.
#[derive(Clone, Copy, Debug)]
enum Column<'a> {
    /// Names, aligned to the left.
    Name(&'a str),
    /// Text, aligned to the left. A terminal may wrap it between words.
    Left(&'a str),
    /// Numbers, aligned to the right.
    Right(&'a str),
    /// Numbers that a narrow terminal leaves out.
    Extra(&'a str),
}

/// The minimum and maximum width that a column of a table needs.
#[derive(Clone, Copy, Debug, Default)]
struct Need {
    least: usize,
    most: usize,
}

/// A table with a row for each item, built column by column. It displays without borders.
///
/// Each row is one line, so that other programs can search for it. A terminal wraps long text
/// between words. One that is too narrow for the names and numbers gets fewer numbers, or a
/// paragraph for each row. Names are never broken.
pub(crate) struct Grid<'a, T> {
    items: Vec<T>,
    columns: Vec<Column<'a>>,
    rows: Vec<Vec<String>>,
}

impl<'a, T: Clone> Grid<'a, T> {
    pub(crate) fn new(items: impl IntoIterator<Item = T>) -> Self {
        let items = Vec::from_iter(items);
        Self {
            columns: Vec::new(),
            rows: vec![Vec::new(); items.len()],
            items,
        }
    }

    /// Adds a column of names, which are never wrapped.
    pub(crate) fn name<C: Display>(self, heading: &'a str, cell: impl Fn(T) -> C) -> Self {
        self.column(Column::Name(heading), cell)
    }

    /// Adds a column of text, which a terminal may wrap between words.
    pub(crate) fn text<C: Display>(self, heading: &'a str, cell: impl Fn(T) -> C) -> Self {
        self.column(Column::Left(heading), cell)
    }

    /// Adds a column of numbers, aligned to the right.
    pub(crate) fn number<C: Display>(self, heading: &'a str, cell: impl Fn(T) -> C) -> Self {
        self.column(Column::Right(heading), cell)
    }

    /// Adds a column of numbers that a narrow terminal omits.
    pub(crate) fn extra<C: Display>(self, heading: &'a str, cell: impl Fn(T) -> C) -> Self {
        self.column(Column::Extra(heading), cell)
    }

    fn column<C: Display>(mut self, column: Column<'a>, cell: impl Fn(T) -> C) -> Self {
        self.columns.push(column);
        for (row, item) in self.rows.iter_mut().zip(&self.items) {
            row.push(one_line(&cell(item.clone()).to_string()).into_owned());
        }
        self
    }

    /// Writes the table under a title, or nothing if it has no rows.
    pub(crate) fn section(&self, f: &mut Formatter<'_>, title: &str) -> fmt::Result {
        if self.rows.is_empty() {
            return Ok(());
        }
        write!(f, "\n{title}\n\n{self}")
    }

    /// Renders the table as HTML. The first column heads the rows.
    pub(crate) fn html(&self) -> maud::Markup {
        maud::html! {
            div.scroll { table {
                thead { tr {
                    th {}
                    @for column in self.columns.iter().skip(1) {
                        th scope="col" { (column.heading()) }
                    }
                } }
                tbody {
                    @for (name, cells) in self.rows.iter().filter_map(|row| row.split_first()) {
                        tr { th scope="row" { (name) } @for cell in cells { td { (cell) } } }
                    }
                }
            } }
        }
    }
}

impl<T> Display for Grid<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&arrange(&self.columns, &self.rows, terminal_width()))
    }
}

fn arrange(columns: &[Column<'_>], rows: &[Vec<String>], terminal: Option<usize>) -> String {
    let mut shown: Vec<usize> = (0..columns.len()).collect();
    let Some(terminal) = terminal else {
        return render(columns, rows, &shown, None);
    };
    let needs: Vec<Need> = needs(columns, rows);
    loop {
        let of_shown: Vec<Need> = shown
            .iter()
            .filter_map(|at| needs.get(*at))
            .copied()
            .collect();
        let widths = share(&of_shown, terminal.min(WIDTH_MAX));
        if let Some(widths) = widths.or_else(|| share(&of_shown, terminal)) {
            let table = render(columns, rows, &shown, Some(&widths));
            return table + &omitted(columns, &shown);
        }
        let is_extra = |at: &usize| matches!(columns.get(*at), Some(Column::Extra(_)));
        match shown.iter().rposition(is_extra) {
            Some(place) => shown.remove(place),
            None => return paragraphs(columns, rows, terminal),
        };
    }
}

impl<'a> Column<'a> {
    const fn heading(&self) -> &'a str {
        match self {
            Self::Name(heading) | Self::Left(heading) => heading,
            Self::Right(heading) | Self::Extra(heading) => heading,
        }
    }
}

/// The widths that the columns need. A heading may be wrapped between words.
fn needs(columns: &[Column<'_>], rows: &[Vec<String>]) -> Vec<Need> {
    let length = |text: &str| text.chars().count();
    let longest_word = |text: &str| text.split(' ').map(length).max().unwrap_or(0);
    let needs = columns.iter().enumerate().map(|(at, column)| {
        let heading = Need {
            least: longest_word(column.heading()),
            most: length(column.heading()),
        };
        let cells = rows.iter().filter_map(|row| row.get(at));
        cells.fold(heading, |need, cell| {
            let least = match column {
                Column::Left(_) => longest_word(cell),
                _ => length(cell),
            };
            Need {
                least: need.least.max(least),
                most: need.most.max(length(cell)),
            }
        })
    });
    needs.collect()
}

/// Divides the width of a table among its columns. Returns `None` if their minimum widths do not
/// fit.
fn share(needs: &[Need], width: usize) -> Option<Vec<usize>> {
    let least: usize = needs.iter().map(|need| need.least + GAP).sum();
    let mut left = width.checked_sub(least + 1)?;
    let mut widths: Vec<usize> = needs.iter().map(|need| need.least).collect();
    // Columns that want little get all of it, and the others share the rest.
    let mut wishes: Vec<_> = needs.iter().zip(&mut widths).collect();
    wishes.sort_by_key(|(need, _)| need.most - need.least);
    let mut waiting = wishes.len();
    for (need, width) in wishes {
        let more = (need.most - need.least).min(left / waiting);
        *width += more;
        left -= more;
        waiting -= 1;
    }
    Some(widths)
}

/// Renders the columns whose indexes are in `shown`. Without `widths`, each is as wide as its
/// content.
fn render(
    columns: &[Column<'_>],
    rows: &[Vec<String>],
    shown: &[usize],
    widths: Option<&[usize]>,
) -> String {
    const HEADER: LineStyle = LineStyle::new(' ', '-', ' ', ' ');
    let mut table = comfy_table::Table::new();
    table.load_style(presets::NOTHING.header_separator(HEADER));
    let columns: Vec<_> = shown.iter().filter_map(|at| columns.get(*at)).collect();
    table.set_header(columns.iter().map(|column| column.heading()));
    table.add_rows(rows.iter().map(|row| {
        let cells = shown.iter().filter_map(|at| row.get(*at));
        cells.collect::<Vec<_>>()
    }));
    for (column, shown) in columns.iter().zip(table.column_iter_mut()) {
        if let Column::Right(_) | Column::Extra(_) = column {
            shown.set_cell_alignment(CellAlignment::Right);
        }
    }
    for (width, shown) in widths.into_iter().flatten().zip(table.column_iter_mut()) {
        // The width of a column includes one space of padding on each side.
        let width = u16::try_from(width + 2).unwrap_or(u16::MAX);
        shown.set_constraint(ColumnConstraint::Absolute(Width::Fixed(width)));
    }
    let mut text = table.trim_fmt();
    text.push('\n');
    text
}

/// Returns a line that names the columns that are not in `shown`, or an empty string if all are
/// shown.
fn omitted(columns: &[Column<'_>], shown: &[usize]) -> String {
    let missing = columns.iter().enumerate();
    let missing = missing.filter(|(at, _)| !shown.contains(at));
    let missing: Vec<_> = missing.map(|(_, column)| column.heading()).collect();
    if missing.is_empty() {
        return String::new();
    }
    format!("  (a wider terminal also shows {})\n", missing.join(", "))
}

/// Renders each row as a paragraph that begins with its name, for a terminal that is too narrow for
/// a table.
fn paragraphs(columns: &[Column<'_>], rows: &[Vec<String>], width: usize) -> String {
    let is_name = |column: &Column<'_>| matches!(column, Column::Name(_));
    let name = columns.iter().position(is_name).unwrap_or(0);
    let mut text = String::new();
    for row in rows {
        let cells = columns.iter().zip(row).enumerate();
        let cells = cells.filter(|(at, (_, cell))| *at != name && !cell.is_empty());
        let cells = cells.map(|(_, (column, cell))| {
            let text = match column.heading() {
                "" => cell.clone(),
                heading => format!("{heading}: {cell}"),
            };
            match column {
                Column::Left(_) => text,
                _ => text.replace(' ', NO_BREAK),
            }
        });
        let cells = Vec::from_iter(cells).join("; ");
        let title = row.get(name).map_or("", String::as_str);
        text.push_str(&format!("  {title}\n"));
        for line in wrap(&cells, Some(width.saturating_sub(4))) {
            let line = line.replace(NO_BREAK, " ");
            text.push_str(&format!("    {line}\n"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: [Column<'_>; 5] = [
        Column::Name("bundle"),
        Column::Name("to"),
        Column::Extra("messages/s"),
        Column::Extra("throughput"),
        Column::Left("reason"),
    ];

    fn row(name: &str) -> Vec<String> {
        let cells = [
            name,
            "broker-2:8080",
            "1,000",
            "1.0 MiB/s",
            "it is too big for this one",
        ];
        cells.map(str::to_owned).to_vec()
    }

    const NAME: &str = "acme/orders/0x10000000_0x20000000";

    fn widest(text: &str) -> usize {
        text.lines().map(|line| line.chars().count()).max().unwrap()
    }

    #[test]
    fn piped_table_has_one_line_per_row() {
        let name = format!("{}/0x10000000_0x20000000", "a".repeat(200));
        let long = "reason ".repeat(40);
        let rows = [vec![
            name.clone(),
            name.clone(),
            String::new(),
            String::new(),
            long.clone(),
        ]];
        let text = arrange(&COLUMNS, &rows, None);
        assert_eq!(text.lines().count(), 3, "{text}");
        let row = text.lines().last().unwrap();
        assert_eq!(row.matches(&name).count(), 2);
        assert!(row.ends_with(long.trim_end()));
    }

    #[test]
    fn names_are_not_wrapped_at_any_width() {
        for width in 1..=200 {
            let text = arrange(&COLUMNS, &[row(NAME), row("a/b/0x0_0x1")], Some(width));
            assert!(text.contains(NAME), "{width}: {text}");
            assert_eq!(text.matches("broker-2:8080").count(), 2, "{width}: {text}");
            for word in row(NAME)[4].split(' ') {
                assert!(text.contains(word), "{width}: {text}");
            }
            assert!(
                widest(&text) <= width.max(NAME.len() + 2),
                "{width}: {text}"
            );
        }
    }

    #[test]
    fn narrow_table_omits_numbers_with_a_note() {
        // The names take 33 and 13 columns, the reason at least 6, and each another 3.
        let narrow = arrange(&COLUMNS, &[row(NAME)], Some(33 + 13 + 6 + 3 * 3 + 1));
        assert!(
            narrow.contains("(a wider terminal also shows messages/s, throughput)"),
            "{narrow}"
        );
        assert!(!narrow.contains("1,000"), "{narrow}");
        let wide = arrange(&COLUMNS, &[row(NAME)], Some(200));
        assert!(wide.contains("1,000") && !wide.contains("wider"), "{wide}");
    }

    #[test]
    fn very_narrow_table_becomes_paragraphs() {
        let text = arrange(&COLUMNS, &[row(NAME)], Some(40));
        let expected = "  acme/orders/0x10000000_0x20000000\n    \
                        to: broker-2:8080;\n    \
                        messages/s: 1,000;\n    \
                        throughput: 1.0 MiB/s; reason: it is\n    \
                        too big for this one\n";
        assert_eq!(text, expected);
    }
}
