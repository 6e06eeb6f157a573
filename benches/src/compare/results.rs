//! The results: series of values, and their spread.

use super::figure::{Bound, Goal, Unit};

/// The values of one figure of a subject, in the order of the rounds.
#[derive(Clone, Debug)]
pub struct Series {
    /// The name of the figure.
    pub name: &'static str,
    /// The unit of the values.
    pub unit: Unit,
    /// One value a round.
    pub values: Vec<f64>,
}

impl Series {
    pub(super) fn new(name: &'static str, unit: Unit) -> Self {
        Self {
            name,
            unit,
            values: Vec::new(),
        }
    }

    /// The spread of the values.
    #[must_use]
    pub fn spread(&self) -> Spread {
        Spread::of(&self.values)
    }
}

/// The median and the extremes of some values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Spread {
    /// The median.
    pub median: f64,
    /// The lowest value.
    pub min: f64,
    /// The highest value.
    pub max: f64,
}

impl Spread {
    /// The spread of one or more values.
    #[must_use]
    pub fn of(values: &[f64]) -> Self {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let middle = sorted.len() / 2;
        let median = if sorted.len() % 2 == 1 {
            sorted[middle]
        } else {
            f64::midpoint(sorted[middle - 1], sorted[middle])
        };
        Self {
            median,
            min: sorted[0],
            max: sorted[sorted.len() - 1],
        }
    }
}

/// A measured ratio, and its goal.
#[derive(Clone, Copy, Debug)]
pub struct Ratio {
    /// The goal that defines and limits the ratio.
    pub goal: Goal,
    /// The measured ratios.
    pub spread: Spread,
}

impl Ratio {
    /// Whether the median is within the limit.
    #[must_use]
    pub fn is_met(&self) -> bool {
        match self.goal.bound {
            Bound::AtLeast(bound) => self.spread.median >= bound,
            Bound::AtMost(bound) => self.spread.median <= bound,
        }
    }
}

/// The results of a case.
#[derive(Clone, Debug)]
pub struct CaseResult {
    /// The name of the case, which describes its work.
    pub name: String,
    /// Each subject's figures.
    pub rows: Vec<(&'static str, Vec<Series>)>,
    /// The measured ratio for each goal whose subjects have run.
    pub ratios: Vec<Ratio>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spread_has_the_median_and_the_extremes() {
        let median = |values: &[f64]| Spread::of(values).median;
        assert_eq!(
            [
                median(&[3.0, 1.0, 2.0]),
                median(&[4.0, 1.0]),
                median(&[5.0])
            ],
            [2.0, 2.5, 5.0]
        );
        let Spread { min, max, .. } = Spread::of(&[2.0, 9.0, 1.0]);
        assert_eq!([min, max], [1.0, 9.0]);
    }
}
