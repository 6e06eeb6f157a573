//! Remembers the reports of earlier rounds, and estimates the sustained load.

use super::dimension::{Dimension, Report};
use super::level::{Background, Level, Smoothing};
use super::node::{Gauge, Node};
use crate::ids::{BrokerId, BundleId, IdMap};
use std::collections::BTreeMap;
use std::time::Duration;

/// A bundle takes along at most this many times its inferred amount.
pub(super) const INFERENCE_FACTOR_MAX: f64 = 2.0;

/// The lasting load of all bundles and brokers. The history of a bundle moves with it.
#[derive(Clone, Debug, Default)]
pub(super) struct Estimator {
    dimensions: Vec<String>,
    tracks: BTreeMap<BrokerId, Track>,
    /// Those of the previous round: the next owner may report a bundle later than the last one.
    departed: Departed,
}

/// The history of one broker.
#[derive(Clone, Debug, Default)]
struct Track {
    /// Its bundles, by name.
    bundles: Vec<BundleId>,
    /// For each bundle, one in each dimension.
    levels: Vec<Level>,
    backgrounds: Vec<Background>,
    sums: Vec<Sums>,
}

/// The bundles of a broker in one dimension, added up.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    samples: f64,
    levels: f64,
    /// The same two without bundles that are in a burst.
    steady_samples: f64,
    steady_levels: f64,
    /// The highest level.
    biggest: f64,
}

/// The levels of bundles that have left their brokers. Used for lookups only.
type Departed = IdMap<BundleId, Vec<Level>>;

impl Estimator {
    /// Records one round of reports, which are sorted by name. Returns a node for each usable one.
    pub(super) fn observe<'a>(
        &'a mut self,
        reports: &[Report<'a>],
        dimensions: &[Dimension],
        smoothing: Smoothing,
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
        let mut before = std::mem::take(&mut self.tracks);
        let (mut departed, mut arrived) = (Departed::default(), Vec::new());
        let is_first = before.is_empty();
        for report in &reports {
            let mut track = before.remove(report.id).unwrap_or_default();
            let bundles = report.load.bundles.keys();
            let rows = track.list(bundles, dimensions.len(), &mut departed);
            let waits = !is_first && !rows.is_empty();
            if !waits {
                // No history has to arrive first, and the report is still in the cache.
                track.observe(report, dimensions, smoothing);
            }
            arrived.push(waits.then_some(rows));
            self.tracks.insert(report.id.clone(), track);
        }
        for mut left in before.into_values() {
            left.list([].iter(), dimensions.len(), &mut departed);
        }
        for ((track, report), rows) in self.tracks.values_mut().zip(&reports).zip(arrived) {
            let Some(rows) = rows else { continue };
            track.adopt(&rows, &self.departed);
            track.adopt(&rows, &departed);
            track.observe(report, dimensions, smoothing);
        }
        self.departed = departed;
        let trends: Vec<_> = (0..dimensions.len())
            .map(|index| self.common_trend(index))
            .collect();
        let tracks = self.tracks.values().zip(reports);
        tracks
            .map(|(track, report)| track.node(report, dimensions, &trends))
            .collect()
    }

    /// Returns the factor by which all levels lag behind a cluster that rises or falls as one.
    fn common_trend(&self, dimension: usize) -> f64 {
        let sums = || {
            self.tracks
                .values()
                .filter_map(|track| track.sums.get(dimension))
        };
        let samples: f64 = sums().map(|sum| sum.steady_samples).sum();
        let levels: f64 = sums().map(|sum| sum.steady_levels).sum();
        if levels > 0.0 { samples / levels } else { 1.0 }
    }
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

    fn observe(&mut self, report: &Report<'_>, dimensions: &[Dimension], smoothing: Smoothing) {
        // One tight loop fetches the report from memory; those over the dimensions then compute.
        let bundles = report.load.bundles.iter();
        let bundles: Vec<_> = bundles
            .map(|(id, load)| (id, load.map(|load| load.short_term)))
            .collect();
        self.sums.clear();
        for (index, dimension) in dimensions.iter().enumerate() {
            let mut sums = Sums::default();
            let rows = self.levels.chunks_exact_mut(dimensions.len());
            for ((bundle, traffic), row) in bundles.iter().zip(rows) {
                let Some(level) = row.get_mut(index) else {
                    break;
                };
                if let Some(sample) = dimension.amount(report, bundle, traffic.as_ref()) {
                    level.observe(sample, smoothing);
                    sums.add(sample, *level);
                } else {
                    *level = Level::default();
                }
            }
            self.sums.push(sums);
        }
        self.backgrounds
            .resize(dimensions.len(), Background::default());
        // A report from before a move still counts the usage of the bundle that left.
        if report.load.since_unload == Some(Duration::ZERO) {
            return;
        }
        let backgrounds = self.backgrounds.iter_mut().zip(&self.sums);
        for (dimension, (background, sums)) in dimensions.iter().zip(backgrounds) {
            let rest = dimension
                .usage(report)
                .map_or(0.0, |all| all - sums.samples);
            background.observe(rest, dimension.slope(report), smoothing);
        }
    }

    fn node<'a>(
        &'a self,
        report: &Report<'a>,
        dimensions: &[Dimension],
        trends: &[f64],
    ) -> Node<'a> {
        let own = self.backgrounds.iter().zip(&self.sums);
        let gauges = dimensions.iter().zip(trends).zip(own);
        let gauges = gauges.map(|((dimension, common_trend), (background, sums))| {
            let bundles = sums.levels * common_trend;
            let lasting = bundles + background.value();
            // What looks like background may be bundles that cost more than others. At worst this
            // assumption moves too little, which the next round corrects. It does not apply to a
            // background that bursts.
            let most = if dimension.is_inferred() && background.burst_height() == 0.0 {
                INFERENCE_FACTOR_MAX
            } else {
                1.0
            };
            let caution = if bundles > 0.0 {
                (lasting / bundles).clamp(0.0, most)
            } else {
                1.0
            };

            Gauge {
                slope: dimension.slope(report),
                usage: lasting,
                surplus: dimension.usage(report).unwrap_or(lasting) - lasting,
                fixed: lasting - bundles * caution,
                factor: common_trend * caution,
                burst: (sums.samples - sums.steady_samples) - (sums.levels - sums.steady_levels),
                burst_height: background.burst_height(),
                reserve: 0.0,
                biggest: sums.biggest * common_trend,
            }
        });
        Node {
            report: *report,
            gauges: gauges.collect(),
            levels: &self.levels,
            moves_left: 0,
        }
    }
}

impl Sums {
    fn add(&mut self, sample: f64, level: Level) {
        let value = level.value();
        self.samples += sample;
        self.levels += value;
        if value > self.biggest {
            self.biggest = value;
        }
        if !level.is_held() {
            self.steady_samples += sample;
            self.steady_levels += value;
        }
    }
}
