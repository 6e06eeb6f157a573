//! How a strategy did, for the verdict.

use crate::judge::Outcome;
use crate::measures::Range;
use deedbook::sim::measures::{History, Measure, Moment};

/// How a strategy did over all seeds.
#[derive(Debug)]
pub(super) struct Performance {
    /// What each run costs, in order of the seeds.
    pub(super) costs: Vec<f64>,
    /// The median over all seeds of a run's average spread, in points.
    pub(super) spread: Option<f64>,
    /// The median of the traffic that moved, in percent.
    pub(super) moved: Option<f64>,
    /// For each round, the median spread over all seeds, in points.
    pub(super) spreads: Vec<Option<f64>>,
}

impl Performance {
    pub(super) fn new(histories: &[&History], move_price: f64) -> Self {
        let value = |name| {
            let measure = Measure::named(name)?;
            Range::new(histories.iter().map(|history| measure.of(history))).median
        };
        let outcomes = histories.iter().map(|history| Outcome::new(history));
        let moments = histories.iter().map(|history| history.moments.as_slice());
        let rounds = moments.clone().map(<[Moment]>::len).max().unwrap_or(0);
        let spread = |round: usize| {
            let moments = moments.clone().filter_map(|moments| moments.get(round));
            Range::new(moments.map(Moment::spread)).median
        };
        Self {
            costs: outcomes.map(|outcome| outcome.cost(move_price)).collect(),
            spread: value("spread"),
            moved: value("moved"),
            spreads: (0..rounds).map(spread).collect(),
        }
    }

    pub(super) fn cost(&self) -> f64 {
        self.costs.iter().sum::<f64>() / self.costs.len().max(1) as f64
    }
}
