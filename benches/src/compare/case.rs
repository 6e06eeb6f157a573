//! A case: subjects that do the same work, measured in turn.

use super::figure::{Figure, Goal};
use super::results::{CaseResult, Ratio, Series, Spread};
use std::fmt;

/// A program or method that is measured.
pub struct Subject {
    /// The subject's name in the table of results.
    pub name: &'static str,
    run: Box<dyn FnMut() -> Vec<Figure>>,
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl Subject {
    /// Creates a subject. Each call of `run` must return figures with the same names, in the same
    /// order.
    pub fn new(name: &'static str, run: impl FnMut() -> Vec<Figure> + 'static) -> Self {
        Self {
            name,
            run: Box::new(run),
        }
    }
}

/// Subjects that do the same work, and the goals for their ratios.
#[derive(Debug)]
pub struct Case {
    /// A description of the work that each subject does.
    pub name: String,
    /// The programs or methods that are compared.
    pub subjects: Vec<Subject>,
    /// The limits that the ratios between subjects should meet.
    pub goals: Vec<Goal>,
}

impl Case {
    /// Measures each subject once a round. Each round begins with another subject, so that none
    /// always runs after the same neighbour.
    pub fn measure(&mut self, rounds: usize) -> CaseResult {
        let count = self.subjects.len();
        let mut series: Vec<Vec<Series>> = vec![Vec::new(); count];
        for round in 0..rounds {
            for index in (0..count).map(|index| (index + round) % count) {
                let figures = (self.subjects[index].run)();
                record_round(&mut series[index], &figures);
            }
        }
        let names = self.subjects.iter().map(|subject| subject.name);
        let rows: Vec<_> = names.zip(series).collect();
        let ratios = self.goals.iter().filter_map(|goal| ratio(goal, &rows));
        CaseResult {
            name: self.name.clone(),
            ratios: ratios.collect(),
            rows,
        }
    }
}

fn record_round(series: &mut Vec<Series>, figures: &[Figure]) {
    if series.is_empty() {
        let empty = figures
            .iter()
            .map(|&(name, unit, _)| Series::new(name, unit));
        series.extend(empty);
    }
    for (series, &(name, _, value)) in series.iter_mut().zip(figures) {
        assert_eq!(
            series.name, name,
            "a subject yields the same figures each time"
        );
        series.values.push(value);
    }
}

/// Computes a goal's ratio for each round separately, because a disturbance affects both subjects
/// of a round. Returns `None` if a subject or its figure was not measured.
fn ratio(goal: &Goal, rows: &[(&'static str, Vec<Series>)]) -> Option<Ratio> {
    let find = |subject: &str| {
        let (_, series) = rows.iter().find(|(name, _)| *name == subject)?;
        series.iter().find(|series| series.name == goal.figure)
    };
    let numerator = find(goal.of)?;
    let denominator = find(goal.to)?;
    let ratios = numerator
        .values
        .iter()
        .zip(&denominator.values)
        .map(|(numerator, denominator)| numerator / denominator);
    Some(Ratio {
        goal: *goal,
        spread: Spread::of(&ratios.collect::<Vec<_>>()),
    })
}
