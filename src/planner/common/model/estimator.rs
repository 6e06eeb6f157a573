//! Remembers the reports of earlier rounds, and estimates the sustained load.

use super::dimension::{Dimension, Report};
use super::level::{Level, MEMORY, ROUNDING, Smoothing, is_jump};
use super::node::Node;
use super::series::{Sample, Series};
use super::shortfall::{Shortfall, median_score};
use super::trend::{Growth, Trend};
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::planner::ClusterLoad;
use crate::planner::common::thresholds::is_saturated;
use crate::planner::input::score;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The assumed error of the highest or lowest score when only one set of reports is known, in
/// standard deviations of the noise.
const SINGLE_REPORT_ERROR: f64 = 2.0;

/// Estimates the sustained load of all bundles and brokers from successive reports. The history of
/// a bundle moves with it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Estimator {
    dimensions: Vec<String>,
    /// Whether bundles are measured by CPU time instead of traffic. The history is discarded when
    /// this changes, because the units differ.
    is_cpu_measured: bool,
    /// The cluster-wide change of load in each dimension.
    trends: Vec<Trend>,
    tracks: BTreeMap<BrokerId, Track>,
    /// The bundles that no report lists at present. They may be moving, or a report may be missing.
    departed: Departed,
    absences: BTreeMap<BrokerId, Absence>,
    shortfalls: BTreeMap<BrokerId, Shortfall>,
    /// The average noise of the brokers, in points.
    noise: f64,
    /// The last [`LastingLoad`](super::LastingLoad). The next round overwrites it, because
    /// allocating a copy of all reports would take a third of that round.
    pub(super) lasting_reports: Arc<ClusterLoad>,
}

/// The estimator's history of one broker and its bundles.
#[derive(Clone, Debug, Default)]
struct Track {
    /// The broker's bundles, sorted by name.
    bundles: Vec<BundleId>,
    /// The estimated load of the bundles: a row for each bundle, with an entry for each dimension.
    levels: Vec<Level>,
    /// The broker's noise and background usage in each dimension.
    series: Vec<Series>,
}

/// The history of a broker whose report is missing. The estimates of its bundles are
/// [`Departure`]s.
#[derive(Clone, Debug)]
struct Absence {
    bundles: Vec<BundleId>,
    /// The broker's noise and background usage in each dimension.
    series: Vec<Series>,
}

/// The history of a bundle that has left its broker.
#[derive(Clone, Debug)]
struct Departure {
    /// The bundle's estimated load in each dimension.
    levels: Vec<Level>,
    /// The seconds since the bundle disappeared from its broker's report.
    age: f64,
}

impl Departure {
    fn new(levels: &[Level]) -> Self {
        Self {
            levels: levels.to_vec(),
            age: 0.0,
        }
    }
}

/// The histories of the bundles that no report lists. The map's order never affects a plan.
type Departed = IdMap<BundleId, Departure>;

impl Estimator {
    pub(in crate::planner) const fn noise(&self) -> f64 {
        self.noise
    }

    /// Discards all history if the cluster has begun or ceased to measure CPU time by bundle.
    pub(super) fn follow_meter(&mut self, reports: &[Report<'_>]) {
        let is_cpu_measured = reports.iter().any(|it| it.cpu_by_bundle.is_some());
        if !reports.is_empty() && is_cpu_measured != self.is_cpu_measured {
            *self = Self {
                is_cpu_measured,
                ..Self::default()
            };
        }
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
        let reports: Vec<_> = reports
            .iter()
            .filter(|report| report.is_usable(dimensions))
            .collect();
        // A round without reports does not show which dimensions exist.
        if !reports.is_empty() {
            self.follow_dimensions(dimensions);
        }
        smoothing.follows_moves = self.follow_bundles(&reports, smoothing);
        // Both passes go broker by broker, so that its bundles are fetched from memory only twice.
        let tracks = self.tracks.values().zip(&reports);
        let readings: Vec<_> = tracks
            .map(|(track, report)| track.read(report, dimensions))
            .collect();
        self.observe_trends(&readings, smoothing);
        for ((track, report), readings) in self.tracks.values_mut().zip(&reports).zip(readings) {
            track.observe_bundles(&readings, &self.trends, smoothing);
            for (series, dimension) in track.series.iter_mut().zip(dimensions) {
                series.observe_background(report, dimension, smoothing);
            }
        }

        let tracks = self.tracks.values().zip(reports);
        let mut nodes: Vec<_> = tracks
            .map(|(track, report)| track.node(report, dimensions))
            .collect();
        let median = median_score(&nodes);
        let ordinary_bundles: Vec<_> = (0..dimensions.len())
            .map(|index| ordinary_bundle(&nodes, index))
            .collect();
        self.shortfalls
            .retain(|broker, _| self.tracks.contains_key(broker));
        for node in &mut nodes {
            let history = self.shortfalls.entry(node.report.id.clone()).or_default();
            let shortfall = history.observe(node, median, smoothing);
            for (gauge, &ordinary_bundle) in node.gauges.iter_mut().zip(&ordinary_bundles) {
                let uncertainty = &mut gauge.uncertainty;
                uncertainty.noise = uncertainty.noise.max(noise_min);
                uncertainty.error = uncertainty.error.max(SINGLE_REPORT_ERROR * noise_min);
                uncertainty.shortfall = shortfall;
                if gauge.average > ordinary_bundle {
                    uncertainty.oversize = 1.0 - ordinary_bundle / gauge.average;
                }
            }
        }
        self.noise = score::average(nodes.iter().map(|node| node.uncertainty().noise));
        nodes
    }

    /// Updates the cluster-wide growth and noise in each dimension. `readings` has one row for each
    /// broker.
    fn observe_trends(&mut self, readings: &[Vec<Reading>], smoothing: Smoothing) {
        for (dimension, trend) in self.trends.iter_mut().enumerate() {
            let brokers = || readings.iter().filter_map(|row| row.get(dimension));
            let growths: Vec<_> = brokers().filter_map(|reading| reading.growth).collect();
            trend.observe(&growths, smoothing);
            let absences = self.absences.values_mut();
            for series in absences.filter_map(|absence| absence.series.get_mut(dimension)) {
                series.scaling.miss_round(trend);
            }

            let mut amounts = brokers().flat_map(|reading| &reading.amounts);
            trend.is_idle = !amounts.any(|&amount| amount > 0.0);

            // A broker that seems quieter than the median has probably been lucky, or has just
            // received its bundles.
            let tracks = self.tracks.values();
            let series = tracks.filter_map(|track| track.series.get(dimension));
            trend.variance_per_unit = lower_median(series.filter_map(Series::variance_per_unit));
        }
    }

    /// Keeps the history of the other dimensions when one appears or disappears.
    fn follow_dimensions(&mut self, dimensions: &[Dimension]) {
        let names = || dimensions.iter().map(|dimension| &dimension.name);
        if names().eq(&self.dimensions) {
            return;
        }
        let before = std::mem::replace(&mut self.dimensions, names().cloned().collect());
        // Names need not be unique, so each earlier dimension is matched only once.
        let mut unmatched: Vec<_> = before.into_iter().map(Some).collect();
        let width = unmatched.len();
        let origins: Vec<_> = names()
            .map(|name| {
                unmatched
                    .iter_mut()
                    .position(|old| old.take_if(|old| old == name).is_some())
            })
            .collect();
        self.trends = rearrange(&self.trends, &origins).collect();
        for track in self.tracks.values_mut() {
            track.series = rearrange(&track.series, &origins).collect();
            let rows = track.levels.chunks_exact(width);
            track.levels = rows.flat_map(|row| rearrange(row, &origins)).collect();
        }
        for absence in self.absences.values_mut() {
            absence.series = rearrange(&absence.series, &origins).collect();
        }
        for departure in self.departed.values_mut() {
            departure.levels = rearrange(&departure.levels, &origins).collect();
        }
    }

    /// Updates the list of brokers from the reports, and transfers the history of each moved bundle
    /// to its new broker. Returns whether any bundle has left its broker.
    fn follow_bundles(&mut self, reports: &[&Report<'_>], smoothing: Smoothing) -> bool {
        let width = self.dimensions.len();
        let mut before = std::mem::take(&mut self.tracks);
        let mut departed = Departed::default();
        let mut arrived = Vec::new();
        for report in reports {
            let mut track = before.remove(report.id).unwrap_or_default();
            // A broker that returns with other bundles has probably restarted, and its history no
            // longer applies.
            if let Some(absence) = self.absences.remove(report.id)
                && report.load.bundles.keys().eq(&absence.bundles)
            {
                track.series = absence.series;
            }
            track.forget_throttled_levels(report);
            track.series.resize(width, Series::default());
            arrived.push(track.replace_bundles(report.load.bundles.keys(), width, &mut departed));
            self.tracks.insert(report.id.clone(), track);
        }
        for (broker, mut left) in before {
            let bundles = left.bundles.clone();
            left.replace_bundles([].iter(), width, &mut departed);
            let series = left.series;
            self.absences.insert(broker, Absence { bundles, series });
        }
        let has_departures = !departed.is_empty();
        for departure in self.departed.values_mut() {
            departure.age += smoothing.elapsed;
        }
        self.departed.extend(departed);
        for (track, rows) in self.tracks.values_mut().zip(arrived) {
            track.adopt(&rows, &mut self.departed);
        }
        self.departed
            .retain(|_, departure| departure.age < MEMORY.as_secs_f64() / 2.0);
        // A broker is remembered for as long as any of its bundles is.
        self.absences.retain(|_, absence| {
            let mut bundles = absence.bundles.iter();
            bundles.any(|bundle| self.departed.contains_key(bundle))
        });
        has_departures
    }
}

/// Reorders per-dimension values after the dimensions of the load have changed. `origins` has each
/// dimension's former index in `row`, or `None` for a new dimension, which gets the default value.
fn rearrange<T: Copy + Default>(row: &[T], origins: &[Option<usize>]) -> impl Iterator<Item = T> {
    origins.iter().map(|origin| {
        let entry = origin.and_then(|index| row.get(index));
        entry.copied().unwrap_or_default()
    })
}

/// Returns the load of the median broker's average bundle in one dimension. Neither a huge bundle
/// nor many idle ones on a few brokers distort it.
fn ordinary_bundle(nodes: &[Node<'_>], dimension: usize) -> f64 {
    let gauges = nodes.iter().filter_map(|node| node.gauges.get(dimension));
    let averages = gauges.map(|gauge| gauge.average);
    lower_median(averages.filter(|average| *average > 0.0))
}

/// Returns the median, or the lower of the two middle values. Returns 0 if there are no values.
fn lower_median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    let middle = values.len().saturating_sub(1) / 2;
    values.get(middle).copied().unwrap_or(0.0)
}

/// The report of one broker in one dimension, before it enters the estimate.
struct Reading {
    /// The load of each bundle, or NaN if it is unknown. The values have the same precision as a
    /// [`Level`], so that constant load equals its estimate exactly.
    amounts: Vec<f32>,
    /// The reported load relative to the estimate; `None` if either is zero.
    growth: Option<Growth>,
}

impl Track {
    /// Discards the estimates of a broker's bundles if it has shed some and is still saturated.
    ///
    /// A saturated broker throttles its bundles, so all of them grow when some leave. If that
    /// growth counted as noise, it would hide that the broker is still saturated, and raise the
    /// price of moves (`saturated_broker_is_relieved_within_a_quarter_of_an_hour`).
    fn forget_throttled_levels(&mut self, report: &Report<'_>) {
        let percent = report.load.cpu.and_then(|cpu| cpu.percent());
        let is_saturated = percent.is_some_and(is_saturated);
        let has_shed = report.load.bundles.len() < self.bundles.len();
        let was_throttled = self.series.iter().any(|series| series.is_throttled);
        if was_throttled && is_saturated && has_shed {
            self.levels.fill(Level::default());
        }
    }

    /// Replaces the broker's list of bundles, and moves the history of those that left to
    /// `departed`. Returns the indexes of the new bundles.
    fn replace_bundles<'b>(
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
            // Collecting first is faster, because updating a reference count waits for all earlier
            // reads from memory.
            self.bundles = Vec::from_iter(bundles).into_iter().cloned().collect();
            self.levels = vec![Level::default(); self.bundles.len() * width];
            return (0..self.bundles.len()).collect();
        }
        let levels = std::mem::replace(&mut self.levels, Vec::with_capacity(bundles.len() * width));
        let old = std::mem::replace(&mut self.bundles, Vec::with_capacity(bundles.len()));
        let mut old = old.into_iter().zip(levels.chunks_exact(width)).peekable();
        for (row, bundle) in bundles.enumerate() {
            while let Some((gone, levels)) = old.next_if(|(known, _)| known < bundle) {
                departed.insert(gone, Departure::new(levels));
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
        departed.extend(old.map(|(gone, levels)| (gone, Departure::new(levels))));
        arrived
    }

    /// Gives new bundles the history that they had on other brokers.
    fn adopt(&mut self, rows: &[usize], departed: &mut Departed) {
        // In a leader's first round all bundles are new, and hashing each of them would be slow.
        if departed.is_empty() {
            return;
        }
        for &row in rows {
            if let Some(known) = self
                .bundles
                .get(row)
                .and_then(|bundle| departed.remove(bundle))
                && let Some(levels) = self.levels.chunks_exact_mut(known.levels.len()).nth(row)
            {
                levels.copy_from_slice(&known.levels);
            }
        }
    }

    /// Extracts the load of the broker's bundles from its report, for each dimension.
    fn read(&self, report: &Report<'_>, dimensions: &[Dimension]) -> Vec<Reading> {
        // Walking the map once is much faster than walking it for each dimension.
        let traffics: Vec<_> = report
            .load
            .bundles
            .values()
            .map(|load| load.map(|load| load.short_term))
            .collect();
        let mut readings = Vec::with_capacity(dimensions.len());
        for (index, dimension) in dimensions.iter().enumerate() {
            let bundles = self.bundles.iter().zip(&traffics);
            let amounts: Vec<_> = bundles
                .map(|(bundle, traffic)| dimension.amount(report, bundle, traffic.as_ref()))
                .map(|amount| amount.unwrap_or(f64::NAN) as f32)
                .collect();
            let growth = self.growth(&amounts, index);
            readings.push(Reading { amounts, growth });
        }
        readings
    }

    /// Returns the reported load of the broker's bundles relative to their estimate, counting only
    /// bundles that have both. Returns `None` if either sum is zero.
    fn growth(&self, amounts: &[f32], dimension: usize) -> Option<Growth> {
        let bundles = || {
            let rows = self.levels.chunks_exact(self.series.len());
            amounts.iter().zip(rows).filter_map(|(&amount, row)| {
                let level = row.get(dimension)?;
                (level.is_known() && !amount.is_nan()).then(|| (f64::from(amount), level.value()))
            })
        };
        let mut reported = 0.0;
        let mut estimated = 0.0;
        for (amount, level) in bundles() {
            reported += amount;
            estimated += level;
        }
        let factor = (reported > 0.0 && estimated > 0.0).then(|| reported / estimated)?;

        // If all bundles have changed by the same factor, only noise remains after undoing it.
        let scatter = || {
            let squares = bundles().map(|(amount, level)| (amount / factor - level).powi(2));
            squares.sum::<f64>().sqrt() / estimated
        };
        let tolerance = ROUNDING.max(self.series.get(dimension)?.tolerance() / estimated);
        Some(Growth {
            factor,
            tolerance,
            is_partial_jump: is_jump(1.0, factor) && scatter() > tolerance,
        })
    }

    /// Updates the estimate of each bundle in each dimension. A bundle whose load is unknown loses
    /// its estimate.
    fn observe_bundles(&mut self, readings: &[Reading], trends: &[Trend], smoothing: Smoothing) {
        let dimensions = self.series.iter_mut().zip(readings).zip(trends);
        for (index, ((series, reading), trend)) in dimensions.enumerate() {
            let rows = self.levels.chunks_exact_mut(trends.len());
            let levels = rows.filter_map(|row| row.get_mut(index));
            let growth = series.scaling.observe(reading.growth, trend);
            let mut samples = Vec::with_capacity(self.bundles.len());
            for (&amount, level) in reading.amounts.iter().zip(levels) {
                if amount.is_nan() {
                    *level = Level::default();
                } else {
                    level.scale(growth);
                    let amount = amount.into();
                    samples.push(Sample { amount, level });
                }
            }
            series.observe_bundles(&mut samples, growth, trend, smoothing);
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
