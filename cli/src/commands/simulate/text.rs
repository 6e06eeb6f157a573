//! The output of `simulate` as text for people.

use super::figures::{Figure, headline, write_plot};
use super::output::{BrokerOutput, EndOutput, Output, RoundOutput, TEMPORARY, extremes};
use crate::measures::{MOVED_OFTEN, is_of_summary, moved_often};
use crate::text::{Column, Plot, count, notes, one_line, paragraph, points, rate, table, time};
use std::collections::BTreeMap;
use std::fmt;

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        paragraph(f, "", &self.verdict)?;
        let headline = headline(&self.scenario, &self.about);
        writeln!(f, "\n{headline} (seed {})", self.seed)?;
        notes(f, &self.notes, self.details)?;
        self.show_plot(f)?;
        if self.details.wanted {
            self.show_rounds(f)?;
            self.show_moves(f)?;
            self.show_splits(f)?;
        }
        self.show_measures(f)?;
        match &self.end {
            Some(end) if self.details.wanted => self.show_end(f, end),
            Some(end) if end.log != TEMPORARY => writeln!(f, "\nlog: {}", one_line(&end.log)),
            _ => Ok(()),
        }?;
        if self.details.wanted {
            return Ok(());
        }
        writeln!(
            f,
            "\n--details adds each round, move and split, and all measures."
        )
    }
}

impl RoundOutput {
    fn row(&self) -> Vec<String> {
        let extremes = extremes(&self.brokers);
        let done = self.moves.iter().filter(|made| made.done).count();
        let compacted = self
            .compacted
            .iter()
            .map(|_| "compaction in the middle of a transfer".into());
        let split = self.splits.iter().filter(|made| made.done).count();
        let split = (split > 0).then(|| count(split, "split"));
        let happened = self.events.iter().cloned().chain(split).chain(compacted);
        let happened: Vec<String> = happened.collect();
        vec![
            self.round.to_string(),
            time(self.at_s),
            points(extremes.map(|(hottest, _)| hottest)),
            points(extremes.map(|(_, coldest)| coldest)),
            points(self.spread),
            if done == 0 {
                "-".to_owned()
            } else {
                done.to_string()
            },
            happened.join("; "),
        ]
    }
}

impl Output {
    fn show_plot(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut plot = Plot::default();
        let extremes = self.rounds.iter().map(|round| extremes(&round.brokers));
        let (hottest, coldest) = extremes.map(Option::unzip).unzip();
        plot.add("hottest", hottest, f64::max);
        plot.add("coldest", coldest, f64::min);
        for (index, round) in self.rounds.iter().enumerate() {
            for event in &round.events {
                let (number, time) = (round.round, time(round.at_s));
                plot.add_event(index, format!("{event} (round {number}, {time})"));
            }
        }
        let end = time(self.rounds.last().map_or(0, |round| round.at_s));
        write_plot(f, &format!("Scores from 0:00 to {end}; the highest"), &plot)
    }

    fn show_measures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_shown = |of: &&Figure| self.details.wanted || is_of_summary(of.name);
        let columns = [Column::Left("measure"), Column::Right("of all rounds")];
        let rows = self.measures.iter().filter(is_shown).map(Figure::row);
        write!(f, "\nMeasures\n\n{}", table(&columns, rows))?;
        if self
            .measures
            .iter()
            .any(|of| moved_often(of.name, of.value))
        {
            writeln!(f)?;
            paragraph(f, "", MOVED_OFTEN)?;
        }
        Ok(())
    }

    fn show_rounds(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = [
            Column::Right("round"),
            Column::Right("time"),
            Column::Right("hottest"),
            Column::Right("coldest"),
            Column::Right("spread"),
            Column::Right("moves"),
            Column::Left("what happened"),
        ];
        let rows = self.rounds.iter().map(RoundOutput::row);
        write!(f, "\nRounds\n\n{}", table(&columns, rows))
    }

    fn show_moves(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.rounds.iter().all(|round| round.moves.is_empty()) {
            return writeln!(f, "\nNothing moved.");
        }
        self.show_reasons(f)?;
        writeln!(f, "\nMoves\n")?;
        let columns = [
            Column::Right("round"),
            Column::Name("bundle"),
            Column::Name("from"),
            Column::Name("to"),
            Column::Right("msg/s"),
            Column::Left("outcome"),
        ];
        let rows = self
            .rounds
            .iter()
            .flat_map(|round| round.moves.iter().map(move |m| (round, m)));
        let rows = rows.map(|(round, made)| {
            vec![
                round.round.to_string(),
                made.bundle.clone(),
                made.from.clone(),
                made.to.clone().unwrap_or_else(|| "-".to_owned()),
                rate(made.messages_per_s),
                made.outcome.clone(),
            ]
        });
        f.write_str(&table(&columns, rows))
    }

    /// Which broker gave bundles away in which round, and why.
    fn show_reasons(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nSheddings\n")?;
        let columns = [
            Column::Right("round"),
            Column::Name("broker"),
            Column::Right("gives"),
            Column::Left("because"),
        ];
        let rows = self.rounds.iter().flat_map(|round| {
            let mut given: BTreeMap<&str, (usize, &str)> = BTreeMap::new();
            for made in &round.moves {
                let reason = made
                    .reason
                    .as_deref()
                    .unwrap_or("the strategy gives no reason");
                given.entry(&made.from).or_insert((0, reason)).0 += 1;
            }
            given.into_iter().map(|(broker, (bundles, reason))| {
                let (round, bundles) = (round.round.to_string(), bundles.to_string());
                vec![round, broker.to_owned(), bundles, reason.to_owned()]
            })
        });
        f.write_str(&table(&columns, rows))
    }

    fn show_splits(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.rounds.iter().all(|round| round.splits.is_empty()) {
            return Ok(());
        }
        writeln!(f, "\nSplits\n")?;
        let columns = [
            Column::Right("round"),
            Column::Name("bundle"),
            Column::Name("owner"),
            Column::Left("at"),
            Column::Left("why"),
            Column::Left("outcome"),
        ];
        let rounds = self.rounds.iter();
        let rows = rounds.flat_map(|round| round.splits.iter().map(move |made| (round, made)));
        let rows = rows.map(|(round, made)| {
            vec![
                round.round.to_string(),
                made.bundle.clone(),
                made.broker.clone(),
                made.cuts.join(", "),
                made.reason.clone(),
                made.outcome.clone(),
            ]
        });
        f.write_str(&table(&columns, rows))
    }

    fn show_end(&self, f: &mut fmt::Formatter<'_>, end: &EndOutput) -> fmt::Result {
        writeln!(f, "\nBrokers\n")?;
        let columns = [
            Column::Name("broker"),
            Column::Right("at first"),
            Column::Right("at the end"),
            Column::Right("bundles at first"),
            Column::Right("bundles at the end"),
        ];
        let first: &[BrokerOutput] = self.rounds.first().map_or(&[], |round| &round.brokers);
        let rows = end.brokers.iter().map(|last| {
            let first = first.iter().find(|first| first.broker == last.broker);
            vec![
                last.broker.clone(),
                points(first.and_then(|first| first.score)),
                points(last.score),
                first.map_or_else(|| "-".to_owned(), |first| first.bundles.to_string()),
                last.bundles.to_string(),
            ]
        });
        f.write_str(&table(&columns, rows))?;
        let rejected: u64 = end.rejected.iter().map(|rejected| rejected.count).sum();
        let spread = points(end.spread);
        let splits = match self.splits {
            0 => String::new(),
            splits => format!(", {}", count(splits, "split")),
        };
        writeln!(
            f,
            "\n{}, {}{splits} in all; spread at the end: {spread} points",
            count(self.rounds.len(), "round"),
            count(self.moves, "move"),
        )?;
        writeln!(
            f,
            "log: {} ({}, {rejected} rejected)",
            end.log,
            count(end.records, "record")
        )?;
        if let Some(compacted) = self
            .rounds
            .iter()
            .find_map(|round| round.compacted.as_ref())
        {
            writeln!(f, "compaction: {compacted}")?;
        }
        if end.agree {
            let digest = &end.digest_of_compacted;
            writeln!(
                f,
                "ownership from the whole history and from the compacted log agrees: {digest}"
            )
        } else {
            writeln!(
                f,
                "ownership DIFFERS: {} from the whole history, {} from the compacted log",
                end.digest_of_whole_history, end.digest_of_compacted
            )
        }
    }
}
