//! What was ignored or repaired in load reports.

use crate::text::{Details, Grid, joined};
use deedbook::pulsar::reports::Note;
use std::collections::HashMap;
use std::fmt::{self, Formatter};

/// Writes the notes on the reports as a table. Without `--details`, equal notes share a row, and
/// only the first rows are shown.
pub(super) fn notes(f: &mut Formatter<'_>, notes: &[Note], details: Details) -> fmt::Result {
    let mut rows: Vec<(Vec<String>, String)> = Vec::new();
    let mut row_of_text = HashMap::new();
    for note in notes {
        let broker = note.broker.to_string();
        let text = note.what.to_string();
        let index = *row_of_text.entry(text.clone()).or_insert(rows.len());
        match rows.get_mut(index).filter(|_| !details.wanted) {
            Some((brokers, _)) => brokers.push(broker),
            None => rows.push((vec![broker], text)),
        }
    }
    let shown = details.shown(rows.len());
    Grid::new(rows.iter().take(shown))
        .text("broker", |(brokers, _)| first_of(brokers, 2))
        .text("what was ignored or repaired", |(_, text)| text)
        .section(f, "Notes on the reports")?;
    match rows.len() - shown {
        0 => Ok(()),
        rest => writeln!(f, "  ... and {rest} more"),
    }
}

/// Joins the first `max` names, and says how many more there are.
pub(super) fn first_of(names: &[String], max: usize) -> String {
    let first = joined(names.iter().take(max), ", ");
    match names.len().saturating_sub(max) {
        0 => first,
        rest => format!("{first} and {rest} more"),
    }
}
