//! The output of `tune` as text for people.

use super::holdout::Basis;
use super::output::{HeldBack, Output, settings};
use crate::measures::{MOVED_OFTEN, label, moved_often, shown};
use crate::text::{Grid, count, one_line, paragraph};
use deedbook::planner::Mode;
use std::fmt;

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        paragraph(f, "", &self.verdict)?;
        let tried = count(self.tried, "setting");
        let seeds = count(self.seeds, "seed");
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
        if self.advises_change() || (self.held_back.runs == 0 && !self.best.is_empty()) {
            let strategy = self.strategy;
            let mode = self.mode;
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
                "\n--details adds the trade-off between balance and moved traffic."
            )?;
        }
        Ok(())
    }
}

impl Output {
    /// Writes how the current and the best settings did in the validation.
    fn show_check(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.held_back.runs == 0 {
            return writeln!(f, "\nStopped before the validation.");
        }
        let measures = &self.held_back.measures;
        let headings = Vec::from_iter(measures.iter().map(|checked| label(&checked.measure)));
        let rows = if self.best.is_empty() { 1 } else { 2 };
        let rows = Grid::new(["current", "best"].into_iter().take(rows));
        let mut table = rows.name("settings", |name| name);
        for (heading, checked) in headings.iter().zip(measures) {
            let value = |name| {
                if name == "best" {
                    checked.best
                } else {
                    checked.now
                }
            };
            table = table.number(heading, |name| shown(value(name)));
        }
        table.section(f, &format!("On {}", self.held_back.basis.noun()))?;
        let mut values = measures
            .iter()
            .flat_map(|checked| [(checked, checked.now), (checked, checked.best)]);
        if values.any(|(checked, value)| moved_often(checked.measure.name, value)) {
            writeln!(f)?;
            paragraph(f, "", MOVED_OFTEN)?;
        }
        match self.best.is_empty() {
            true => Ok(()),
            false => write!(f, "\n{}", self.held_back),
        }
    }

    /// Writes the settings that no others beat in both evenness and moved traffic.
    fn show_curve(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Grid::new(&self.curve)
            .text("", |point| match (point.is_best, point.is_now) {
                (true, true) => "best, current",
                (true, _) => "best",
                (_, true) => "current",
                _ => "",
            })
            .number("deviation", |point| format!("{:.2}", point.deviation))
            .number("moved %", |point| format!("{:.1}", point.moved))
            .number("cost", |point| format!("{:.2}", point.cost))
            .text("changed settings", |point| settings(&point.changes))
            .section(f, &format!("Trade-off; the cost is the {}", self.objective))
    }
}

impl fmt::Display for HeldBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let gain = self.gain;
        let error = self.gain_error;
        if self.runs == 1 {
            return writeln!(
                f,
                "One run cannot tell a gain from noise; raise --held-back."
            );
        }
        let runs = match self.basis {
            Basis::SameLoad => {
                return writeln!(
                    f,
                    "The best settings gain {gain:.2} on the load of the search."
                );
            }
            Basis::LaterHistory => count(self.runs, "period"),
            Basis::Seeds | Basis::SeedsAndLaterHistory => count(self.runs, "run"),
        };
        let better = self.better;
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
