//! How far the strategies of a comparison are from the best possible.

use crate::measures::{Range, shown};
use crate::text::Grid;
use deedbook::sim::measures::{History, Ideal, Measure};
use serde::Serialize;

/// The caption of the table.
pub(super) const ABOUT: &str = "Compared with the ideal, the lowest spread of any assignment";

/// A strategy, or the ideal itself, over all seeds.
#[derive(Debug, Serialize)]
pub(super) struct IdealRow {
    pub(super) name: String,
    spread: Range,
    /// By how many points the spread is above the ideal.
    lost: Range,
    even: Range,
    /// The rounds in which the cluster was even, as a percentage of those in which the ideal
    /// assignment is even.
    even_of_possible: Range,
}

impl IdealRow {
    /// Creates the row that shows the ideal itself for these runs.
    pub(super) fn ideal(runs: &[(&History, &Ideal)]) -> Self {
        let range_of = |name| range(runs, |_, ideal| ideal.of(&Measure::named(name)?));
        Self {
            name: "ideal".to_owned(),
            spread: range_of("spread"),
            lost: range(runs, |_, _| Some(0.0)),
            even: range_of("even"),
            even_of_possible: range(runs, |run, ideal| {
                ideal.even_of_possible(run).and(Some(100.0))
            }),
        }
    }

    /// Creates the row that compares a strategy's runs with their ideals.
    pub(super) fn new(name: &str, runs: &[(&History, &Ideal)]) -> Self {
        let range_of = |name| range(runs, |run, _| Measure::named(name)?.of(run));
        Self {
            name: name.to_owned(),
            spread: range_of("spread"),
            lost: range(runs, |run, ideal| ideal.lost(run)),
            even: range_of("even"),
            even_of_possible: range(runs, |run, ideal| ideal.even_of_possible(run)),
        }
    }
}

/// Builds a table with the medians of each row.
pub(super) fn table(rows: &[IdealRow]) -> Grid<'_, &IdealRow> {
    let median = |range: &Range| shown(range.median);
    Grid::new(rows)
        .name("", |row| &row.name)
        .number("spread (points)", |row| median(&row.spread))
        .number("lost (points)", |row| median(&row.lost))
        .number("even (%)", |row| median(&row.even))
        .number("even where possible (%)", |row| {
            median(&row.even_of_possible)
        })
}

/// Returns the range of a figure over all runs that have it. A run that can never be even says
/// nothing about a strategy, so it is left out.
fn range(runs: &[(&History, &Ideal)], figure: impl Fn(&History, &Ideal) -> Option<f64>) -> Range {
    let values = runs.iter().map(|(run, ideal)| figure(run, ideal));
    Range::new(values.filter(Option::is_some))
}
