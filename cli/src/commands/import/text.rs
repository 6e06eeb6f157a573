//! The output of an import as text for people.

use super::output::{Compared, Output};
use super::replay::Listed;
use crate::text::{Grid, count, joined, one_line, or_dash, paragraph};
use std::fmt;
use std::iter::repeat;

impl fmt::Display for Output<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(reason) = &self.missing_history {
            paragraph(f, "", &format!("Incomplete: {reason}."))?;
        }
        writeln!(
            f,
            "{}, rules {}: {}, {} ({}), {} accepted, {} dropped, {} unreadable",
            one_line(&self.file),
            self.rules,
            count(self.lines, "line"),
            count(self.events, "event"),
            count(self.removals, "removal"),
            self.accepted,
            self.dropped.count(),
            self.unreadable.count(),
        )?;
        self.write_owners(f)?;
        self.write_namespaces(f)?;
        self.write_events(f)?;
        self.compared
            .iter()
            .try_for_each(|compared| self.write_compared(f, compared))?;
        self.write_log(f)
    }
}

impl Output<'_> {
    fn write_owners(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.section(f, "Brokers", &self.brokers, 0, |rows| {
            rows.name("broker", |row| row.broker)
                .number("holds", |row| row.holds)
                .number("incoming", |row| row.to_come)
        })?;
        self.section(f, "Bundles", self.bundles.0.rows(), 0, |rows| {
            rows.name("bundle", |(bundle, _)| bundle)
                .text("record", |(_, row)| &row.observed.record)
                .number("version", |(_, row)| row.observed.record.version)
                .number("line", |(_, row)| row.number)
        })?;
        let seconds = |ms: i64| format!("{} s", ms / 1000);
        self.section(f, "In flight", &self.in_flight, 0, |rows| {
            rows.name("bundle", |row| &row.bundle)
                .text("record", |row| &row.in_words)
                .number("for", |row| or_dash(row.for_ms.map(seconds)))
                .number("line", |row| row.line)
        })
    }

    fn write_namespaces(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let namespaces = || self.namespaces.iter();
        let overlaps = namespaces().flat_map(|row| repeat(&row.namespace).zip(&row.overlaps));
        self.section(f, "Keys with two owners", overlaps, 0, |rows| {
            rows.text("namespace", |(name, _)| name)
                .text("first", |(_, [first, _])| first)
                .text("second", |(_, [_, second])| second)
        })?;
        let gaps = namespaces().flat_map(|row| repeat(&row.namespace).zip(&row.gaps));
        self.section(f, "Keys that no bundle holds", gaps, 0, |rows| {
            rows.text("namespace", |(name, _)| name)
                .text("keys", |(_, gap)| gap)
        })
    }

    fn write_events(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Listed { first, left } = self.dropped;
        self.section(f, "Dropped events", first, *left, |rows| {
            rows.number("line", |row| row.line)
                .name("bundle", |row| &row.bundle)
                .text("reason", |row| &row.text)
        })?;
        let Listed { first, left } = self.unreadable;
        self.section(f, "Unreadable lines", first, *left, |rows| {
            rows.number("line", |row| row.line)
                .text("reason", |row| &row.text)
        })?;
        if self.notes.is_empty() {
            return Ok(());
        }
        let notes = self.notes.iter();
        let notes = notes.map(|note| format!("{} {}", note.name, note.count));
        writeln!(f, "\nNotes: {}", joined(notes, ", "))
    }

    fn write_compared(&self, f: &mut fmt::Formatter<'_>, compared: &Compared<'_>) -> fmt::Result {
        let rules = &compared.rules;
        let decisions = compared.decisions;
        let bundles = &compared.bundles;
        let heading = format!(
            "With the rules {rules}: {} dropped; {} decided differently, {} different in the end",
            compared.dropped,
            count(decisions.count(), "event"),
            count(bundles.len(), "bundle"),
        );
        if decisions.first.is_empty() && bundles.is_empty() {
            return writeln!(f, "\n{heading}");
        }
        self.section(f, &heading, &decisions.first, decisions.left, |rows| {
            rows.number("line", |row| row.line)
                .name("bundle", |row| &row.bundle)
                .text("here", |row| row.here.as_deref().unwrap_or("accepted"))
                .text("there", |row| row.there.as_deref().unwrap_or("accepted"))
        })?;
        let heading = format!("Different in the end with the rules {rules}");
        self.section(f, &heading, bundles, 0, |rows| {
            rows.name("bundle", |row| &row.bundle)
                .text("here", |row| row.here.as_deref().unwrap_or("none"))
                .text("there", |row| row.there.as_deref().unwrap_or("none"))
        })
    }

    fn write_log(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(written) = &self.log else {
            return Ok(());
        };
        writeln!(
            f,
            "\nWritten to {}: {} in {}, {}; digest {}",
            one_line(&written.log),
            count(written.bundles, "bundle"),
            count(written.namespaces, "namespace"),
            count(written.entries, "entry").replace("entrys", "entries"),
            written.digest,
        )?;
        let heading = "Gaps, filled with free bundles";
        self.section(f, heading, &written.filled, 0, |rows| {
            rows.name("free bundle", |bundle| bundle)
        })
    }

    /// Writes a heading, the first rows of a table, and the number of omitted rows. `uncounted` is
    /// the number of further rows that are not in `rows`. Writes nothing if there are no rows at
    /// all.
    fn section<'a, T: Clone>(
        &self,
        f: &mut fmt::Formatter<'_>,
        heading: &str,
        rows: impl IntoIterator<Item = T>,
        uncounted: u64,
        columns: impl FnOnce(Grid<'a, T>) -> Grid<'a, T>,
    ) -> fmt::Result {
        let mut rows = rows.into_iter().fuse();
        let shown: Vec<_> = rows.by_ref().take(self.rows_max).collect();
        let left = rows.count() as u64 + uncounted;
        if shown.is_empty() && left == 0 {
            return Ok(());
        }
        write!(f, "\n{heading}\n{}", columns(Grid::new(shown)))?;
        if left > 0 {
            writeln!(f, "  and {left} more")?;
        }
        Ok(())
    }
}
