//! The measures of a run, over all rounds and for each round.

use crate::measures::OVERLOADED;
use crate::text::{Plot, one_line, paragraph};
use deedbook::sim::measures::{History, MEASURES, Measure};
use serde::Serialize;
use std::fmt::{self, Formatter};

/// One measure of one run.
#[derive(Debug, Serialize)]
pub(super) struct Figure {
    pub(super) name: &'static str,
    unit: &'static str,
    /// The value over the whole run, or `None` if there was nothing to measure.
    pub(super) value: Option<f64>,
    /// The value of each round, or `None` if the measure makes no sense for a single round.
    rounds: Option<Vec<Option<f64>>>,
    #[serde(skip)]
    pub(super) measure: Measure,
}

impl Figure {
    /// All measures of a run.
    pub(super) fn all(history: &History) -> Vec<Self> {
        let over_time = over_time(history, &MEASURES);
        let measures = MEASURES.into_iter().zip(over_time);
        let figures = measures.map(|(measure, rounds)| Self {
            name: measure.name,
            unit: measure.unit,
            value: measure.of(history),
            rounds,
            measure,
        });
        figures.collect()
    }
}

/// Returns the values of each measure by round, or `None` for a measure that makes no sense for a
/// single round.
pub(super) fn over_time(history: &History, measures: &[Measure]) -> Vec<Option<Vec<Option<f64>>>> {
    let begin = |measure: &Measure| measure.is_of_rounds.then(Vec::new);
    let mut values: Vec<_> = measures.iter().map(begin).collect();
    for round in history.rounds() {
        for (measure, values) in measures.iter().zip(&mut values) {
            values
                .iter_mut()
                .for_each(|series| series.push(measure.of(&round)));
        }
    }
    values
}

/// Writes a plot of scores. The heading is completed with "is N points", where N is the highest
/// value.
pub(super) fn write_plot(f: &mut Formatter<'_>, heading: &str, plot: &Plot) -> fmt::Result {
    let top = plot.top();
    write!(f, "\n{heading} is {top:.0} points\n\n{plot}")?;
    if top > 100.0 {
        writeln!(f)?;
        paragraph(f, "", OVERLOADED)?;
    }
    Ok(())
}

/// The scenario's name, and its description if it has one.
pub(super) fn headline(scenario: &str, about: &str) -> String {
    let scenario = one_line(scenario);
    let about = one_line(about);
    if about.is_empty() {
        return scenario.into_owned();
    }
    format!("{scenario}: {about}")
}
