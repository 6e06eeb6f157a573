//! The greedy balancer of Uber's shard manager, written from its public description.

use super::seconds;
use crate::planner::common::model::{Item, Model, Observer, Scoring, Smoothing, Step};
use crate::planner::error::check_numbers;
use crate::planner::placement::ByLoad;
use crate::planner::strategies::two_modes::with_settings;
use crate::planner::{
    ClusterLoad, Constraints, Context, Placement, Plan, Shedder, StopReason, Weights,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// How many bundles are compared on each side of the ideal size for a move: this many lighter ones,
/// and as many heavier ones.
const CANDIDATES_PER_SIDE: usize = 32;

/// The settings of the greedy strategy. The defaults are those of Uber's shard manager.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// A broker sheds bundles if its load is above this multiple of the mean. Default: 1.15.
    pub upper_band: f64,
    /// A broker receives bundles if its load is below this multiple of the mean. Default: 0.9.
    pub lower_band: f64,
    /// If the hottest broker reaches this multiple of the mean load, the coldest one receives
    /// bundles even if it is not below `lower_band`. Default: 1.3.
    pub severe_ratio: f64,
    /// The largest fraction of all bundles that moves in one round. The resulting number of moves
    /// is rounded up. Default: 0.01.
    pub moves_ratio_max: f64,
    /// How long a bundle stays in place after a move. This replaces the balancer's cool-down.
    /// Default: 60 s.
    #[serde(with = "seconds")]
    pub cool_down: Duration,
    /// The time constant with which loads are smoothed. Default: 60 s.
    #[serde(with = "seconds")]
    pub smoothing: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            upper_band: 1.15,
            lower_band: 0.9,
            severe_ratio: 1.3,
            moves_ratio_max: 0.01,
            cool_down: MINUTE,
            smoothing: MINUTE,
        }
    }
}

check_numbers!(Config: upper_band, lower_band, severe_ratio, moves_ratio_max);

/// A strategy that moves a few bundles per round from brokers well above the mean load to the least
/// loaded broker. Each move takes the bundle that improves the balance most. It serves as a
/// baseline, and does not explain individual bundles.
#[derive(Clone, Debug, Default)]
pub struct GreedyShedder {
    config: Config,
    observer: Observer,
}

with_settings!(GreedyShedder);

fn scoring() -> Scoring {
    Scoring::by_resources(Weights::default()).with_metrics(BTreeMap::new())
}

impl Shedder for GreedyShedder {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        self.plan_with(load, constraints, &Context::default())
    }

    fn default_placement(&self) -> Box<dyn Placement> {
        Box::new(ByLoad::new(scoring()))
    }

    fn settings_json(&self) -> Option<String> {
        let strategy = crate::planner::Strategy::Greedy;
        crate::planner::shedder::to_json(strategy, &self.config)
    }

    fn plan_with(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) -> Plan {
        let config = &self.config;
        let age = context
            .elapsed
            .unwrap_or(MINUTE)
            .div_duration_f64(config.smoothing);
        let mut smoothing = Smoothing::after(context.elapsed);
        smoothing.history_ratio = Some((-age).exp().max(0.0));
        let mut model = self
            .observer
            .model((load, constraints, context), &scoring(), smoothing);
        let bundles: usize = load
            .brokers
            .values()
            .map(|report| report.bundles.len())
            .sum();
        let moves = (bundles as f64 * config.moves_ratio_max).ceil() as usize;
        model.moves_max = model.moves_max.min(moves);
        let level = model.level();
        let mut stuck = BTreeSet::new();
        while let Some(step) = next(&mut model, config, level, &mut stuck) {
            let trigger = model.hotter(step.from, level);
            model.verdict(step.from).triggered.get_or_insert(trigger);
            model.make(step);
        }
        for index in model.coldest_first().collect::<Vec<_>>() {
            let points = model.node(index).score();
            let reason = if points <= level * config.upper_band {
                StopReason::NearLevel { points, level }
            } else if model.is_full() {
                StopReason::BudgetSpent {
                    moves: model.moves_max,
                }
            } else {
                StopReason::NothingHelps { points, level }
            };
            let verdict = model.verdict(index);
            verdict.stopped = verdict.triggered.is_none().then_some(reason);
        }
        let plan = model.plan;
        self.observer.await_reports(plan)
    }

    fn cool_down(&self) -> Option<Duration> {
        Some(self.config.cool_down)
    }
}

/// Returns the best move of the hottest broker that has one. `stuck` collects the pairs of source
/// and destination for which no move was found. They are not tried again, because later moves only
/// make those destinations hotter.
fn next<'a>(
    model: &mut Model<'a>,
    config: &Config,
    mean: f64,
    stuck: &mut BTreeSet<(usize, usize)>,
) -> Option<Step<'a>> {
    let score = |index| model.node(index).score();
    let to = model.coldest_first().next()?;
    let cold = score(to);
    let mut from = model.coldest_first().next_back()?;
    let is_severe = score(from) >= mean * config.severe_ratio;
    // A broker exactly on the band must not fall below it by rounding.
    let is_within_band = cold >= mean * config.lower_band * (1.0 - 1e-6);
    if model.is_full() || is_within_band && !is_severe {
        return None;
    }
    while model.node(from).score() > mean * config.upper_band {
        if !stuck.contains(&(from, to)) {
            if let Some(step) = best_move(model, from, to) {
                return Some(step);
            }
            stuck.insert((from, to));
        }
        from = model.next_colder(from)?;
    }
    None
}

/// Returns the move from `from` to `to` that most lowers the sum of the squares of their scores, or
/// `None` if no move lowers it. As the bundle's size grows, that sum first falls and then rises, so
/// only the bundles around the turning point are compared.
fn best_move<'a>(model: &mut Model<'a>, from: usize, to: usize) -> Option<Step<'a>> {
    let hot = model.node(from).score();
    let cold = model.node(to).score();
    let items = model.movable(from);
    let (lighter, heavier) = items.split_at(items.partition_point(|&item| {
        let (source, destination) = model.after(&Step { item, from, to });
        destination * (destination - cold) <= source * (hot - source)
    }));
    let mut candidates = Vec::new();
    let sides: [&mut dyn Iterator<Item = &Item<'a>>; 2] =
        [&mut lighter.iter().rev(), &mut heavier.iter()];
    for side in sides {
        let steps = side.map(|&item| Step { item, from, to });
        let permitted = steps.filter(|step| model.permit(step).is_ok());
        candidates.extend(permitted.take(CANDIDATES_PER_SIDE));
    }
    let rated = candidates.into_iter().map(|step| {
        let (source, destination) = model.after(&step);
        (source.powi(2) + destination.powi(2), step)
    });
    let (squares, best) = rated.min_by(|a, b| {
        a.0.total_cmp(&b.0)
            .then(a.1.item.bundle.cmp(b.1.item.bundle))
    })?;
    // Rounding alone is not a gain.
    (squares < (hot.hypot(cold) * (1.0 - 1e-6)).powi(2)).then_some(best)
}
