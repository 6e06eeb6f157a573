//! The output of `simulate` as text for people.

use super::figures::{Figure, headline, write_plot};
use super::output::{BrokerOutput, EndOutput, Output, RoundOutput, TEMPORARY, extremes};
use crate::measures::{MOVED_OFTEN, is_in_summary, moved_often};
use crate::measures::{label, shown};
use crate::text::{Grid, Notes, Plot, count, one_line, or_dash, paragraph, points, rate, time};
use std::collections::BTreeMap;
use std::fmt;
use std::iter::repeat;
use std::num::NonZero;

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        paragraph(f, "", &self.verdict)?;
        let headline = headline(&self.scenario, &self.about);
        writeln!(f, "\n{headline} (seed {})", self.seed)?;
        write!(f, "{}", Notes(&self.notes, self.details))?;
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
    /// The events, splits and compaction of the round.
    fn happened(&self) -> String {
        let mut happened = self.events.clone();
        let splits = self.splits.iter().filter(|made| made.done).count();
        happened.extend((splits > 0).then(|| count(splits, "split")));
        if self.compacted.is_some() {
            happened.push("compaction in the middle of a transfer".to_owned());
        }
        happened.join("; ")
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
                let number = round.round;
                let time = time(round.at_s);
                plot.add_event(index, format!("{event} (round {number}, {time})"));
            }
        }
        let end = time(self.rounds.last().map_or(0, |round| round.at_s));
        write_plot(f, &format!("Scores from 0:00 to {end}; the highest"), &plot)
    }

    fn show_measures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_shown = |figure: &&Figure| self.details.wanted || is_in_summary(figure.name);
        Grid::new(self.measures.iter().filter(is_shown))
            .text("measure", |row| label(&row.measure))
            .number("of all rounds", |row| shown(row.value))
            .section(f, "Measures")?;
        let is_often = |figure: &Figure| moved_often(figure.name, figure.value);
        if self.measures.iter().any(is_often) {
            writeln!(f)?;
            paragraph(f, "", MOVED_OFTEN)?;
        }
        Ok(())
    }

    fn show_rounds(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let moves = |round: &RoundOutput| round.moves.iter().filter(|made| made.done).count();
        Grid::new(&self.rounds)
            .number("round", |row| row.round)
            .number("time", |row| time(row.at_s))
            .number("hottest", |row| points(extremes(&row.brokers).unzip().0))
            .number("coldest", |row| points(extremes(&row.brokers).unzip().1))
            .number("spread", |row| points(row.spread))
            .number("moves", |row| or_dash(NonZero::new(moves(row))))
            .text("what happened", RoundOutput::happened)
            .section(f, "Rounds")
    }

    fn show_moves(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rounds = self.rounds.iter();
        let moves = Vec::from_iter(rounds.flat_map(|round| repeat(round.round).zip(&round.moves)));
        if moves.is_empty() {
            return writeln!(f, "\nNothing moved.");
        }
        let mut sheddings = BTreeMap::new();
        for (round, made) in &moves {
            let reason = made.reason.as_deref();
            let reason = reason.unwrap_or("the strategy gives no reason");
            sheddings
                .entry((round, &made.from))
                .or_insert((0, reason))
                .0 += 1;
        }
        Grid::new(sheddings)
            .number("round", |((round, _), _)| round)
            .name("broker", |((_, broker), _)| broker)
            .number("bundles", |(_, (bundles, _))| bundles)
            .text("because", |(_, (_, reason))| reason)
            .section(f, "Sheddings")?;
        Grid::new(moves)
            .number("round", |(round, _)| round)
            .name("bundle", |(_, made)| &made.bundle)
            .name("from", |(_, made)| &made.from)
            .name("to", |(_, made)| or_dash(made.to.as_ref()))
            .number("msg/s", |(_, made)| rate(made.messages_per_s))
            .text("outcome", |(_, made)| &made.outcome)
            .section(f, "Moves")
    }

    fn show_splits(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rounds = self.rounds.iter();
        Grid::new(rounds.flat_map(|round| repeat(round.round).zip(&round.splits)))
            .number("round", |(round, _)| round)
            .name("bundle", |(_, made)| &made.bundle)
            .name("owner", |(_, made)| &made.broker)
            .text("at", |(_, made)| made.cuts.join(", "))
            .text("why", |(_, made)| &made.reason)
            .text("outcome", |(_, made)| &made.outcome)
            .section(f, "Splits")
    }

    fn show_end(&self, f: &mut fmt::Formatter<'_>, end: &EndOutput) -> fmt::Result {
        let start: &[BrokerOutput] = self.rounds.first().map_or(&[], |round| &round.brokers);
        let first = |last: &BrokerOutput| start.iter().find(|row| row.broker == last.broker);
        let bundles_at_first = |last| or_dash(first(last).map(|row| row.bundles));
        Grid::new(&end.brokers)
            .name("broker", |row| &row.broker)
            .number("at first", |row| {
                points(first(row).and_then(|first| first.score))
            })
            .number("at the end", |row| points(row.score))
            .number("bundles at first", bundles_at_first)
            .number("bundles at the end", |row| row.bundles)
            .section(f, "Brokers")?;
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
        let records = count(end.records, "record");
        writeln!(f, "log: {} ({records}, {rejected} rejected)", end.log)?;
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
