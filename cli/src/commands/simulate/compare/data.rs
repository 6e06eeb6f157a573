//! The data for the plots of the page, thinned to what can be seen.

use super::output::EventOutput;
use deedbook::sim::measures::{EVEN_POINTS, History, Moment, Moved};
use serde::Serialize;
use std::collections::BTreeMap;

/// The maximum number of points in time in a plot. A longer run is sampled evenly.
const MOMENTS_MAX: usize = 480;

/// The greatest number of brokers in a plot.
const BROKERS_MAX: usize = 60;

/// The maximum number of marks for moves in one plot. The moves with the most traffic are drawn.
const MARKS_MAX: usize = 400;

#[derive(Debug, Serialize)]
pub(super) struct Plots<'a> {
    even_points: f64,
    events: &'a [EventOutput],
    variants: Vec<Plot<'a>>,
}

/// One variant's plots.
#[derive(Debug, Serialize)]
struct Plot<'a> {
    name: &'a str,
    /// The number of all brokers, drawn or not.
    broker_count: usize,
    brokers: Vec<&'a str>,
    /// The time of each drawn moment, in seconds from the start.
    at: Vec<u64>,
    /// The lowest score at each moment. `mean` and `high` have the average and the highest.
    low: Vec<Option<f64>>,
    mean: Vec<Option<f64>>,
    high: Vec<Option<f64>>,
    /// The score of each drawn broker at each moment.
    points: Vec<Vec<Option<f64>>>,
    /// The number of bundles of each drawn broker at each moment.
    bundles: Vec<Vec<Option<u32>>>,
    marks: Vec<Mark<'a>>,
}

/// Everything that moved from one broker to another in one round.
#[derive(Debug, Serialize)]
struct Mark<'a> {
    at: u64,
    round: u32,
    from: &'a str,
    to: &'a str,
    /// The score of the source broker before the move.
    points: Option<f64>,
    bundles: usize,
    /// The share of the cluster's traffic, in percent.
    share: f64,
    wrong: usize,
    because: &'a str,
}

impl<'a> Plots<'a> {
    pub(super) fn new(events: &'a [EventOutput], histories: &[(&'a str, &'a History)]) -> Self {
        let plots = histories
            .iter()
            .map(|(name, history)| Plot::new(name, history));
        Self {
            even_points: EVEN_POINTS,
            events,
            variants: plots.collect(),
        }
    }

    /// The highest score of any broker.
    pub(super) fn highest(&self) -> f64 {
        let highs = self.variants.iter().flat_map(|variant| &variant.high);
        highs.flatten().copied().fold(0.0, f64::max)
    }
}

impl<'a> Plot<'a> {
    fn new(name: &'a str, history: &'a History) -> Self {
        let moments = downsample(history.moments.iter().collect(), MOMENTS_MAX);
        let brokers = downsample(history.brokers.iter().enumerate().collect(), BROKERS_MAX);
        let standing =
            |moment: &Moment, place: usize| moment.standings.get(place).copied().flatten();
        let points = |place: usize| {
            let value =
                |moment: &&Moment| standing(moment, place).map(|score| tenths(score.points.into()));
            moments.iter().map(value).collect()
        };
        let bundles = |place: usize| {
            let value = |moment: &&Moment| standing(moment, place).map(|score| score.bundles);
            moments.iter().map(value).collect()
        };
        let sums: Vec<Option<[f64; 3]>> = moments.iter().map(|moment| extremes(moment)).collect();
        let sum = |index: usize| {
            sums.iter()
                .map(|sums| sums.map(|sums| sums.into_iter().nth(index).unwrap_or(0.0)))
                .collect()
        };
        Self {
            name,
            broker_count: history.brokers.len(),
            brokers: brokers.iter().map(|(_, broker)| broker.as_str()).collect(),
            at: moments.iter().map(|moment| moment.at.as_secs()).collect(),
            low: sum(0),
            mean: sum(1),
            high: sum(2),
            points: brokers.iter().map(|(place, _)| points(*place)).collect(),
            bundles: brokers.iter().map(|(place, _)| bundles(*place)).collect(),
            marks: marks(history),
        }
    }
}

/// Groups the moves of a run into marks for its plot, and keeps the [`MARKS_MAX`] with the most
/// traffic.
fn marks(history: &History) -> Vec<Mark<'_>> {
    let mut grouped: BTreeMap<_, Vec<&Moved>> = BTreeMap::new();
    for moved in &history.moves {
        let key = (moved.round, &moved.from, &moved.to);
        grouped.entry(key).or_default().push(moved);
    }
    let marks = grouped
        .into_iter()
        .filter_map(|((round, from, to), moves)| {
            let moment = history
                .moments
                .iter()
                .find(|moment| moment.round == round)?;
            let place = history.brokers.binary_search(from).ok()?;
            let standing = moment.standings.get(place).copied().flatten();
            let share: f64 = moves.iter().map(|moved| moved.share).sum();
            Some(Mark {
                at: moment.at.as_secs(),
                round,
                from: from.as_str(),
                to: to.as_str(),
                points: standing.map(|score| tenths(score.points.into())),
                bundles: moves.len(),
                share: (share * 1e4).round() / 100.0,
                wrong: moves.iter().filter(|moved| moved.is_wrong).count(),
                because: moves.first().map_or("", |moved| moved.because.as_str()),
            })
        });
    let mut marks: Vec<_> = marks.collect();
    marks.sort_by(|one, other| other.share.total_cmp(&one.share));
    marks.truncate(MARKS_MAX);
    marks.sort_by_key(|mark| mark.round);
    marks
}

fn extremes(moment: &Moment) -> Option<[f64; 3]> {
    let points = || {
        moment
            .standings
            .iter()
            .flatten()
            .map(|score| f64::from(score.points))
    };
    let low = points().reduce(f64::min)?;
    let high = points().reduce(f64::max)?;
    let mean = points().sum::<f64>() / points().count() as f64;
    Some([low, mean, high].map(tenths))
}

fn tenths(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}

/// Keeps at most `max` elements, at equal distances.
fn downsample<T>(all: Vec<T>, max: usize) -> Vec<T> {
    let every = all.len().div_ceil(max).max(1);
    all.into_iter().step_by(every).collect()
}
