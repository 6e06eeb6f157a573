//! The output of an import as text for people.

use super::output::{Compared, Output};
use crate::text::{Column, count, one_line, paragraph, table};
use std::fmt;

impl fmt::Display for Output<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Output {
            file,
            rules,
            lines,
            events,
            removals,
            accepted,
            ..
        } = self;
        if let Some(reason) = &self.missing_history {
            paragraph(f, "", &format!("Incomplete: {reason}."))?;
        }
        let file = one_line(file);
        writeln!(
            f,
            "{file}, rules {rules}: {}, {} ({}), {accepted} accepted, {} dropped, {} unreadable",
            count(*lines, "line"),
            count(*events, "event"),
            count(*removals, "removal"),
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
        let brokers = self.brokers.iter().map(|broker| {
            vec![
                broker.broker.to_owned(),
                broker.holds.to_string(),
                broker.to_come.to_string(),
            ]
        });
        let columns = [
            Column::Name("broker"),
            Column::Right("holds"),
            Column::Right("to own next"),
        ];
        self.section(f, "Brokers", &columns, brokers, 0)?;
        let audit = self.bundles.0;
        let bundles = audit.rows().map(|(bundle, row)| {
            vec![
                bundle.to_string(),
                row.observed.record.to_string(),
                row.observed.record.version.to_string(),
                row.number.to_string(),
            ]
        });
        let columns = [
            Column::Name("bundle"),
            Column::Left("record"),
            Column::Right("version"),
            Column::Right("line"),
        ];
        self.section(f, "Bundles", &columns, bundles, 0)?;
        let in_flight = self.in_flight.iter().map(|one| {
            let since = one
                .for_ms
                .map_or("-".to_owned(), |ms| format!("{} s", ms / 1000));
            vec![
                one.bundle.clone(),
                one.in_words.clone(),
                since,
                one.line.to_string(),
            ]
        });
        let columns = [
            Column::Name("bundle"),
            Column::Left("record"),
            Column::Right("for"),
            Column::Right("line"),
        ];
        self.section(f, "In flight", &columns, in_flight, 0)
    }

    fn write_namespaces(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let namespaces = &self.namespaces;
        let overlaps = namespaces.iter().flat_map(|one| {
            let name = &one.namespace;
            let pairs = one.overlaps.iter();
            pairs.map(move |[first, second]| vec![name.clone(), first.clone(), second.clone()])
        });
        let columns = [
            Column::Left("namespace"),
            Column::Left("one"),
            Column::Left("other"),
        ];
        self.section(f, "Keys with two owners", &columns, overlaps, 0)?;
        let gaps = namespaces.iter().flat_map(|one| {
            let name = &one.namespace;
            one.gaps
                .iter()
                .map(move |gap| vec![name.clone(), gap.clone()])
        });
        let columns = [Column::Left("namespace"), Column::Left("keys")];
        self.section(f, "Keys that no bundle holds", &columns, gaps, 0)
    }

    fn write_events(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Output {
            dropped,
            unreadable,
            notes,
            ..
        } = self;
        let rows = dropped.first.iter().map(|event| {
            vec![
                event.line.to_string(),
                event.bundle.clone(),
                event.text.clone(),
            ]
        });
        let columns = [
            Column::Right("line"),
            Column::Name("bundle"),
            Column::Left("reason"),
        ];
        self.section(f, "Dropped events", &columns, rows, dropped.left)?;
        let rows = unreadable.first.iter();
        let rows = rows.map(|line| vec![line.line.to_string(), line.text.clone()]);
        let columns = [Column::Right("line"), Column::Left("reason")];
        self.section(f, "Unreadable lines", &columns, rows, unreadable.left)?;
        if !notes.is_empty() {
            let notes = notes
                .iter()
                .map(|note| format!("{} {}", note.name, note.count));
            writeln!(f, "\nNotes: {}", notes.collect::<Vec<_>>().join(", "))?;
        }
        Ok(())
    }

    fn write_compared(&self, f: &mut fmt::Formatter<'_>, compared: &Compared<'_>) -> fmt::Result {
        let Compared {
            rules,
            dropped,
            decisions,
            bundles,
        } = compared;
        let heading = format!(
            "With the rules {rules}: {dropped} dropped; {} decided differently, {} different in the end",
            count(decisions.count(), "event"),
            count(bundles.len(), "bundle"),
        );
        if decisions.first.is_empty() && bundles.is_empty() {
            return writeln!(f, "\n{heading}");
        }
        let words = |why: &Option<String>| why.clone().unwrap_or_else(|| "accepted".to_owned());
        let rows = decisions.first.iter().map(|decision| {
            vec![
                decision.line.to_string(),
                decision.bundle.clone(),
                words(&decision.here),
                words(&decision.there),
            ]
        });
        let columns = [
            Column::Right("line"),
            Column::Name("bundle"),
            Column::Left("here"),
            Column::Left("there"),
        ];
        self.section(f, &heading, &columns, rows, decisions.left)?;
        let words = |why: &Option<String>| why.clone().unwrap_or_else(|| "none".to_owned());
        let rows = bundles.iter();
        let rows = rows.map(|b| vec![b.bundle.clone(), words(&b.here), words(&b.there)]);
        let columns = [
            Column::Name("bundle"),
            Column::Left("here"),
            Column::Left("there"),
        ];
        self.section(
            f,
            &format!("Different in the end with the rules {rules}"),
            &columns,
            rows,
            0,
        )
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
        let filled = written.filled.iter().map(|bundle| vec![bundle.clone()]);
        let columns = [Column::Name("free bundle")];
        self.section(f, "Gaps, filled with free bundles", &columns, filled, 0)
    }

    /// Writes a table under a heading, unless it is empty: its first rows, and how many more there
    /// are. `uncounted` are rows that `rows` does not have.
    fn section(
        &self,
        f: &mut fmt::Formatter<'_>,
        heading: &str,
        columns: &[Column<'_>],
        rows: impl Iterator<Item = Vec<String>>,
        uncounted: u64,
    ) -> fmt::Result {
        let mut rows = rows.fuse();
        let shown: Vec<_> = rows.by_ref().take(self.rows_max).collect();
        let left = rows.count() as u64 + uncounted;
        if shown.is_empty() && left == 0 {
            return Ok(());
        }
        write!(f, "\n{heading}\n{}", table(columns, shown))?;
        if left > 0 {
            writeln!(f, "  and {left} more")?;
        }
        Ok(())
    }
}
