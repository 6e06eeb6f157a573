//! The measures of a run that people read first, and how values are written.

use crate::text::rate;
use deedbook::sim::measures::Measure;
use serde::Serialize;

/// The measures of a summary: how even the load is, and what that costs.
pub(crate) const SUMMARY: [&str; 5] = ["spread", "even", "even_after", "moved", "unavailable"];

/// The note that is printed if more than 100 % of the traffic has moved.
pub(crate) const MOVED_OFTEN: &str =
    "More than 100 % of the traffic moved: bundles that move again count again.";

/// The note that is printed if a score exceeds 100 points.
pub(crate) const OVERLOADED: &str =
    "More than 100 points: a broker is overloaded and would fall behind.";

/// Whether a measure belongs to a summary.
pub(crate) fn is_in_summary(name: &str) -> bool {
    SUMMARY.contains(&name)
}

/// Returns whether the measure is `moved`, and its value is above 100 %.
pub(crate) fn moved_often(name: &str, value: Option<f64>) -> bool {
    name == "moved" && value > Some(100.0)
}

/// The title of a measure, with its unit.
pub(crate) fn label(measure: &Measure) -> String {
    match measure.unit {
        "" => measure.title.to_owned(),
        unit => format!("{} ({unit})", measure.title),
    }
}

/// Formats a measure, with one decimal if it is a fraction below 100. `None` is shown as "never".
pub(crate) fn shown(number: Option<f64>) -> String {
    match number {
        None => "never".to_owned(),
        Some(number) if number >= 100.0 || number.fract() == 0.0 => {
            let text = rate(number.round());
            text.trim_end_matches(".0").to_owned()
        }
        Some(number) => format!("{number:.1}"),
    }
}

/// The median, minimum and maximum of a value over all seeds.
#[derive(Debug, Serialize)]
pub(crate) struct Range {
    /// The median, or `None` if at least half of the runs had nothing to measure.
    pub(crate) median: Option<f64>,
    pub(crate) least: Option<f64>,
    pub(crate) greatest: Option<f64>,
}

impl Range {
    pub(crate) fn new(values: impl Iterator<Item = Option<f64>>) -> Self {
        // Missing values sort after all others.
        let mut values: Vec<f64> = values.map(|value| value.unwrap_or(f64::INFINITY)).collect();
        values.sort_by(f64::total_cmp);
        let at = |index: usize| values.get(index).copied().filter(|value| value.is_finite());
        Self {
            median: at(values.len() / 2),
            least: at(0),
            greatest: at(values.len().saturating_sub(1)),
        }
    }

    /// Formats the median, and the least and greatest value if they differ.
    pub(crate) fn cell(&self) -> (String, Option<String>) {
        let median = shown(self.median);
        let least = shown(self.least);
        let greatest = shown(self.greatest);
        let spread = (least != greatest).then(|| format!("({least} to {greatest})"));
        (median, spread)
    }
}
