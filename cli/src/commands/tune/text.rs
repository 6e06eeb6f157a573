//! The output of `tune` as text for people.

use super::output::{HeldBack, Output, settings};
use crate::measures::{MOVED_OFTEN, label, moved_often, shown};
use crate::text::{Column, count, one_line, paragraph, table};
use deedbook::planner::Mode;
use std::fmt;

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        paragraph(f, "", &self.verdict)?;
        let (tried, seeds) = (count(self.tried, "setting"), count(self.seeds, "seed"));
        let scenarios = self.scenarios.join(", ");
        writeln!(
            f,
            "\n{} (mode {}) on {}: {tried}, {seeds} each",
            self.strategy,
            self.mode,
            one_line(&scenarios)
        )?;
        self.show_check(f)?;
        let is_short = !self.details.wanted && self.held_back.runs > 0;
        if !is_short {
            self.show_curve(f)?;
        }
        if self.holds() || (self.held_back.runs == 0 && !self.best.is_empty()) {
            let (strategy, mode) = (self.strategy, self.mode);
            let intro = "To use the best settings in a scenario:";
            writeln!(f, "\n{intro}\n\n[shedder]\nstrategy = \"{strategy}\"")?;
            if mode == Mode::Reference {
                writeln!(f, "mode = \"{mode}\"")?;
            }
            for (key, value) in &self.best {
                writeln!(f, "{key} = {value}")?;
            }
        }
        if let Some(verdict) = &self.pulsar_verdict {
            writeln!(f)?;
            paragraph(f, "", verdict)?;
        }
        if let Some(keys) = self.broker_conf.as_ref().filter(|keys| !keys.is_empty()) {
            writeln!(f)?;
            for (key, value) in keys {
                writeln!(f, "{key}={value}")?;
            }
        }
        if is_short {
            writeln!(
                f,
                "\n--details adds the trade-off between evenness and moved traffic."
            )?;
        }
        Ok(())
    }
}

impl Output {
    /// Both settings on seeds by which nothing was chosen.
    fn show_check(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.held_back.runs == 0 {
            return writeln!(f, "\nStopped before the validation on held-back seeds.");
        }
        let measures = &self.held_back.measures;
        writeln!(f, "\nOn held-back seeds\n")?;
        let headings: Vec<String> = measures.iter().map(|of| label(&of.measure)).collect();
        let columns = headings.iter().map(|heading| Column::Right(heading));
        let columns: Vec<_> = std::iter::once(Column::Name("settings"))
            .chain(columns)
            .collect();
        let now = measures.iter().map(|of| shown(of.now));
        let mut rows = vec![std::iter::once("current".to_owned()).chain(now).collect()];
        if !self.best.is_empty() {
            let best = measures.iter().map(|of| shown(of.best));
            rows.push(std::iter::once("best".to_owned()).chain(best).collect());
        }
        f.write_str(&table(&columns, rows))?;
        let moved_often = |value: fn(&_) -> Option<f64>| {
            measures
                .iter()
                .any(|of| moved_often(of.measure.name, value(of)))
        };
        if moved_often(|of| of.now) || moved_often(|of| of.best) {
            writeln!(f)?;
            paragraph(f, "", MOVED_OFTEN)?;
        }
        match self.best.is_empty() {
            true => Ok(()),
            false => write!(f, "\n{}", self.held_back),
        }
    }

    /// The settings that no others beat in both evenness and moved traffic.
    fn show_curve(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nTrade-off; the cost is the {}\n", self.objective)?;
        let columns = [
            Column::Left(""),
            Column::Right("deviation"),
            Column::Right("moved %"),
            Column::Right("cost"),
            Column::Left("changed settings"),
        ];
        let rows = self.curve.iter().map(|point| {
            let mark = match (point.is_best, point.is_now) {
                (true, true) => "best, current",
                (true, _) => "best",
                (_, true) => "current",
                _ => "",
            };
            vec![
                mark.to_owned(),
                format!("{:.2}", point.deviation),
                format!("{:.1}", point.moved),
                format!("{:.2}", point.cost),
                settings(&point.changes),
            ]
        });
        f.write_str(&table(&columns, rows))
    }
}

impl fmt::Display for HeldBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (gain, error) = (self.gain, self.gain_error);
        if self.runs == 1 {
            return writeln!(
                f,
                "One run cannot tell a gain from noise; raise --held-back."
            );
        }
        if error < 1e-9 {
            return writeln!(
                f,
                "Nothing here is random: the best settings gain {gain:.2} with every seed."
            );
        }
        let (runs, better) = (count(self.runs, "run"), self.better);
        let verdict = if self.is_sure {
            "is significant"
        } else {
            "may be noise"
        };
        writeln!(
            f,
            "The best settings did better in {better} of {runs}, by {gain:.2} on average (standard \
             error {error:.2}): that {verdict}."
        )
    }
}
