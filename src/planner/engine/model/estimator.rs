//! Remembers the reports of earlier rounds, and estimates the sustained load.

use super::dimension::{Dimension, Report};
use super::level::{Level, Smoothing};
use super::node::Node;
use super::series::{Sample, Series};
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::planner::input::score;
use std::collections::BTreeMap;

/// How far the hottest or coldest of one set of reports may be off, in standard deviations.
const SINGLE_REPORT_ERROR: f64 = 2.0;

/// The lasting load of all bundles and brokers. The history of a bundle moves with it.
#[derive(Clone, Debug, Default)]
pub(in crate::planner) struct Estimator {
    dimensions: Vec<String>,
    tracks: BTreeMap<BrokerId, Track>,
    /// Those of the previous round: the next owner may report a bundle later than the last one.
    departed: Departed,
    /// The average noise of the brokers, in points.
    noise: f64,
}

/// The history of one broker.
#[derive(Clone, Debug, Default)]
struct Track {
    /// Its bundles, by name.
    bundles: Vec<BundleId>,
    /// For each bundle, one in each dimension.
    levels: Vec<Level>,
    /// One for each dimension.
    series: Vec<Series>,
}

/// The levels of bundles that have left their brokers. Used for lookups only.
type Departed = IdMap<BundleId, Vec<Level>>;

impl Estimator {
    pub(in crate::planner) const fn noise(&self) -> f64 {
        self.noise
    }

    /// Records one round of reports, which are sorted by name. Returns a node for each usable one.
    /// Every broker is assumed to have at least `noise_min` points of noise.
    pub(super) fn observe<'a>(
        &'a mut self,
        reports: &[Report<'a>],
        dimensions: &[Dimension],
        mut smoothing: Smoothing,
        noise_min: f64,
    ) -> Vec<Node<'a>> {
        let names = || dimensions.iter().map(|dimension| &dimension.name);
        if !names().eq(&self.dimensions) {
            self.dimensions = names().cloned().collect();
            self.tracks.clear();
            self.departed.clear();
        }
        let reports: Vec<_> = reports
            .iter()
            .filter(|report| report.is_usable(dimensions))
            .collect();
        self.follow_bundles(&reports);
        smoothing.follows_moves = !self.departed.is_empty();
        // Both passes go broker by broker, so that its bundles are fetched from memory only twice.
        let tracks = self.tracks.values().zip(&reports);
        let readings: Vec<_> = tracks
            .map(|(track, report)| track.read(report, dimensions))
            .collect();
        let trends: Vec<_> = (0..dimensions.len())
            .map(|index| Trend::of(&readings, index))
            .collect();
        for ((track, report), reading) in self.tracks.values_mut().zip(&reports).zip(readings) {
            track.observe_bundles(&reading, &trends, smoothing);
            for (series, dimension) in track.series.iter_mut().zip(dimensions) {
                series.observe_background(report, dimension, smoothing);
            }
        }
        let tracks = self.tracks.values().zip(reports);
        let mut nodes: Vec<_> = tracks
            .map(|(track, report)| track.node(report, dimensions))
            .collect();
        for gauge in nodes.iter_mut().flat_map(|node| &mut node.gauges) {
            gauge.uncertainty.noise = gauge.uncertainty.noise.max(noise_min);
            gauge.uncertainty.error = gauge.uncertainty.error.max(SINGLE_REPORT_ERROR * noise_min);
        }
        self.noise = score::average(nodes.iter().map(|node| node.uncertainty().noise));
        nodes
    }

    /// Keeps one track for each report, and moves the levels of bundles to their new brokers.
    fn follow_bundles(&mut self, reports: &[&Report<'_>]) {
        let width = self.dimensions.len();
        let mut before = std::mem::take(&mut self.tracks);
        let mut departed = Departed::default();
        let mut arrived = Vec::new();
        for report in reports {
            let mut track = before.remove(report.id).unwrap_or_default();
            track.series.resize(width, Series::default());
            arrived.push(track.list(report.load.bundles.keys(), width, &mut departed));
            self.tracks.insert(report.id.clone(), track);
        }
        for mut left in before.into_values() {
            left.list([].iter(), width, &mut departed);
        }
        for (track, rows) in self.tracks.values_mut().zip(arrived) {
            track.adopt(&rows, &self.departed);
            track.adopt(&rows, &departed);
        }
        self.departed = departed;
    }
}

/// The report of one broker, before it enters the estimate.
struct Reading {
    /// For each bundle, one in each dimension; not a number if unknown. They have the precision of
    /// a level, so that constant load leaves no residual.
    amounts: Vec<f32>,
    /// One for each dimension.
    totals: Vec<Totals>,
}

/// The bundles of one broker that have both an amount and a level in a dimension.
#[derive(Clone, Copy, Default)]
struct Totals {
    amounts: f64,
    levels: f64,
    variance: f64,
}

/// What the brokers have in common in one dimension.
struct Trend {
    growth: f64,
    variance_per_unit: f64,
}

impl Trend {
    fn of(readings: &[Reading], dimension: usize) -> Self {
        let loaded: Vec<_> = readings
            .iter()
            .filter_map(|reading| reading.totals.get(dimension).copied())
            .filter(|totals| totals.levels > 0.0)
            .collect();
        Self {
            growth: common_growth(&loaded),
            variance_per_unit: typical_variance(&loaded),
        }
    }
}

/// Returns the factor by which at least nine tenths of the brokers have risen or fallen. It
/// applies to all levels at once, so a daily cycle counts neither as noise nor as a step.
fn common_growth(brokers: &[Totals]) -> f64 {
    let mut factors: Vec<_> = brokers
        .iter()
        .filter(|totals| totals.amounts > 0.0)
        .map(|totals| totals.amounts / totals.levels)
        .collect();
    factors.sort_by(f64::total_cmp);
    let tenth = factors.len() / 10;
    let growth = match factors.get(tenth..factors.len() - tenth) {
        Some([low, .., high]) => 1.0_f64.clamp(*low, *high),
        _ => 1.0,
    };
    // A jump is left to each broker, because it would badly distort those that have no part in it.
    if Level::new(1.0).is_jump(growth) {
        1.0
    } else {
        growth
    }
}

/// Returns the variance of the median broker per unit of load. A broker that seems quieter has
/// probably been lucky, or has just received its bundles.
fn typical_variance(brokers: &[Totals]) -> f64 {
    let share = |totals: &Totals| totals.variance / totals.levels;
    let mut shares: Vec<_> = brokers.iter().map(share).collect();
    shares.sort_by(f64::total_cmp);
    shares
        .get(shares.len().saturating_sub(1) / 2)
        .copied()
        .unwrap_or(0.0)
}

impl Track {
    /// Replaces the list of bundles. Returns the rows of the new ones.
    fn list<'b>(
        &mut self,
        bundles: impl ExactSizeIterator<Item = &'b BundleId> + Clone,
        width: usize,
        departed: &mut Departed,
    ) -> Vec<usize> {
        let mut arrived = Vec::new();
        if bundles.clone().eq(&self.bundles) {
            return arrived;
        }
        if self.bundles.is_empty() {
            // Fetched first: counting a reference waits for all reads from memory before it.
            self.bundles = Vec::from_iter(bundles).into_iter().cloned().collect();
            self.levels = vec![Level::default(); self.bundles.len() * width];
            return (0..self.bundles.len()).collect();
        }
        let levels = std::mem::replace(&mut self.levels, Vec::with_capacity(bundles.len() * width));
        let old = std::mem::replace(&mut self.bundles, Vec::with_capacity(bundles.len()));
        let mut old = old.into_iter().zip(levels.chunks_exact(width)).peekable();
        for (row, bundle) in bundles.enumerate() {
            while let Some((gone, levels)) = old.next_if(|(known, _)| known < bundle) {
                departed.insert(gone, levels.to_vec());
            }
            if let Some((known, levels)) = old.next_if(|(known, _)| known == bundle) {
                self.bundles.push(known);
                self.levels.extend_from_slice(levels);
            } else {
                self.bundles.push(bundle.clone());
                self.levels.resize((row + 1) * width, Level::default());
                arrived.push(row);
            }
        }
        departed.extend(old.map(|(gone, levels)| (gone, levels.to_vec())));
        arrived
    }

    /// Gives new bundles the history that they had on other brokers.
    fn adopt(&mut self, rows: &[usize], departed: &Departed) {
        for &row in rows {
            if let Some(known) = self
                .bundles
                .get(row)
                .and_then(|bundle| departed.get(bundle))
                && let Some(levels) = self.levels.chunks_exact_mut(known.len()).nth(row)
            {
                levels.copy_from_slice(known);
            }
        }
    }

    fn read(&self, report: &Report<'_>, dimensions: &[Dimension]) -> Reading {
        let mut amounts = Vec::with_capacity(self.levels.len());
        let mut totals = Vec::from_iter(self.series.iter().map(|series| Totals {
            variance: series.noise.variance(),
            ..Totals::default()
        }));
        let rows = self.levels.chunks_exact(dimensions.len());
        for ((bundle, load), levels) in report.load.bundles.iter().zip(rows) {
            let traffic = load.as_ref().map(|load| &load.short_term);
            for ((dimension, level), totals) in dimensions.iter().zip(levels).zip(&mut totals) {
                let amount = dimension.amount(report, bundle, traffic);
                let amount = amount.map_or(f32::NAN, |amount| amount as f32);
                amounts.push(amount);
                if level.is_known() && !amount.is_nan() {
                    totals.amounts += f64::from(amount);
                    totals.levels += level.value();
                }
            }
        }
        Reading { amounts, totals }
    }

    /// Updates the levels in each dimension. A bundle without an amount loses its level.
    fn observe_bundles(&mut self, reading: &Reading, trends: &[Trend], smoothing: Smoothing) {
        let dimensions = self.series.iter_mut().zip(trends).zip(&reading.totals);
        for (index, ((series, trend), totals)) in dimensions.enumerate() {
            let amounts = reading.amounts.iter().skip(index).step_by(trends.len());
            let levels = self.levels.iter_mut().skip(index).step_by(trends.len());
            let mut samples = Vec::with_capacity(self.bundles.len());
            for (&amount, level) in amounts.zip(levels) {
                if amount.is_nan() {
                    *level = Level::default();
                } else {
                    level.scale(trend.growth);
                    let amount = amount.into();
                    samples.push(Sample { amount, level });
                }
            }
            series.noise.floor = trend.variance_per_unit * totals.levels;
            series.observe_bundles(&mut samples, smoothing);
        }
    }

    fn node<'a>(&'a self, report: &Report<'a>, dimensions: &[Dimension]) -> Node<'a> {
        let series = self.series.iter().zip(dimensions);
        Node {
            report: *report,
            gauges: series
                .map(|(series, dimension)| series.gauge(report, dimension))
                .collect(),
            levels: &self.levels,
            moves_left: 0,
        }
    }
}
