//! How load changes over time.

use super::keyed_rng::KeyedRng;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The minimum period of [`Spikes`] and [`Wander`]. Shorter periods are raised to this one.
const SHORTEST: Duration = Duration::from_secs(1);

/// How a synthetic load varies over time. Each pattern that is set multiplies the base load by a
/// factor. Without any pattern, the load is constant.
///
/// The factors depend on the time since the scenario began, which is midnight, and on the seed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Shape {
    /// A cycle of high and low load that repeats every 24 hours.
    pub daily: Option<Daily>,
    /// A linear change of the load to a new, permanent level.
    pub ramp: Option<Ramp>,
    /// Short, recurring bursts of load.
    pub spikes: Option<Spikes>,
    /// A smooth random fluctuation of the load.
    pub wander: Option<Wander>,
    /// The percentage of the periods of `spikes` and `wander` in which all bundles of a namespace
    /// use the same random number. With 100, their load rises and falls together. Default: 0.
    pub together_percent: f64,
}

/// A sinusoidal cycle of load that repeats every 24 hours. The configured load is the daily peak.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Daily {
    /// The lowest load of the day, in percent of the highest. Default: 30.
    pub low_percent: f64,
    /// The time of the highest load, since midnight. Default: 14 h.
    #[serde(with = "humantime_serde")]
    pub peak_at: Duration,
}

/// A linear change of load between two times, after which the load stays at its new level.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ramp {
    /// When the ramp begins, since the start of the scenario.
    #[serde(with = "humantime_serde")]
    pub from: Duration,
    /// When the ramp ends, since the start of the scenario.
    #[serde(with = "humantime_serde")]
    pub to: Duration,
    /// The factor by which the load is multiplied at the end of the ramp.
    pub factor: f64,
}

/// Short bursts of load, one at a random time within each period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spikes {
    /// The length of the period in which one burst occurs. Less than a second counts as a second.
    #[serde(with = "humantime_serde")]
    pub every: Duration,
    /// How long each burst lasts.
    #[serde(with = "humantime_serde")]
    pub lasting: Duration,
    /// The factor by which the load is multiplied during a burst.
    pub factor: f64,
}

/// A smooth random fluctuation of load around its configured value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias = "RandomWalk")]
pub struct Wander {
    /// The largest deviation in either direction, in percent of the configured load.
    pub percent: f64,
    /// The interval at which a new, independent load level is drawn. The load moves smoothly from
    /// one level to the next. Less than a second counts as a second.
    #[serde(with = "humantime_serde")]
    pub every: Duration,
}

impl Default for Daily {
    fn default() -> Self {
        Self {
            low_percent: 30.0,
            peak_at: Duration::from_secs(14 * 3600),
        }
    }
}

/// The IDs of the two random number streams that vary a simulated load. `one` belongs to a single
/// bundle or machine. `all` is shared by the bundles or machines whose loads may vary together.
#[derive(Clone, Copy, Debug)]
pub(super) struct Streams {
    pub(super) one: u64,
    pub(super) all: u64,
}

impl Shape {
    /// Returns whether no pattern is set, so that the load does not vary over time.
    #[must_use]
    pub const fn is_constant(&self) -> bool {
        self.daily.is_none()
            && self.ramp.is_none()
            && self.spikes.is_none()
            && self.wander.is_none()
    }

    /// Returns the factor by which the base load is multiplied at time `at`. It is never negative.
    pub(super) fn factor(&self, at: Duration, rng: KeyedRng, streams: Streams) -> f64 {
        let mut factor = 1.0;
        if let Some(daily) = &self.daily {
            factor *= daily.factor(at);
        }
        if let Some(ramp) = &self.ramp {
            factor *= ramp.factor(at);
        }
        if let Some(spikes) = &self.spikes {
            let (period, since) = period_and_offset(at, spikes.every);
            let drawn = self.draw("spike", rng, streams, period);
            let room = spikes.every.saturating_sub(spikes.lasting).as_secs_f64();
            let begins = drawn * room;
            if (begins..begins + spikes.lasting.as_secs_f64()).contains(&since) {
                factor *= spikes.factor;
            }
        }
        if let Some(wander) = &self.wander {
            let (period, since) = period_and_offset(at, wander.every);
            let part = since / wander.every.max(SHORTEST).as_secs_f64();
            let from = self.draw("wander", rng, streams, period);
            let to = self.draw("wander", rng, streams, period + 1);
            // Slow near each drawn value, so that the curve has no corners.
            let smooth = part * part * (3.0 - 2.0 * part);
            let drawn = from + (to - from) * smooth;
            factor *= 1.0 + wander.percent / 100.0 * (2.0 * drawn - 1.0);
        }
        factor.max(0.0)
    }

    /// Draws a number in `[0, 1)` for one period. Uses the shared stream in `together_percent` of
    /// the periods, and the individual stream otherwise.
    fn draw(&self, purpose: &str, rng: KeyedRng, streams: Streams, period: u64) -> f64 {
        let together = self.together_percent > 0.0
            && rng.unit("together", streams.all, period) * 100.0 < self.together_percent;
        let stream = if together { streams.all } else { streams.one };
        rng.unit(purpose, stream, period)
    }
}

impl Daily {
    fn factor(&self, at: Duration) -> f64 {
        let since_peak = at.as_secs_f64() - self.peak_at.as_secs_f64();
        let angle = since_peak / DAY.as_secs_f64() * std::f64::consts::TAU;
        let low = self.low_percent / 100.0;
        low + (1.0 - low) * f64::midpoint(1.0, angle.cos())
    }
}

impl Ramp {
    fn factor(&self, at: Duration) -> f64 {
        let length = self.to.saturating_sub(self.from).as_secs_f64();
        let gone = at.saturating_sub(self.from).as_secs_f64();
        let part = if length > 0.0 {
            (gone / length).min(1.0)
        } else {
            f64::from(u8::from(at >= self.to))
        };
        1.0 + (self.factor - 1.0) * part
    }
}

/// Divides time into periods of length `every`. Returns the index of the period that contains `at`,
/// and the seconds from the start of that period to `at`.
fn period_and_offset(at: Duration, every: Duration) -> (u64, f64) {
    let every = every.max(SHORTEST);
    let period = at.as_nanos() / every.as_nanos();
    let into = at.as_nanos() % every.as_nanos();
    (
        u64::try_from(period).unwrap_or(u64::MAX - 1),
        into as f64 / 1e9,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const ONE: Streams = Streams { one: 1, all: 0 };
    const OTHER: Streams = Streams { one: 2, all: 0 };

    fn minutes() -> impl Iterator<Item = Duration> {
        (0..24 * 60).map(|minute| Duration::from_secs(minute * 60))
    }

    #[test]
    fn daily_shape_is_highest_at_its_peak_and_lowest_12_hours_later() {
        let shape = Shape {
            daily: Some(Daily::default()),
            ..Shape::default()
        };
        let factor = |hour| shape.factor(HOUR * hour, KeyedRng::default(), ONE);
        assert!((factor(14) - 1.0).abs() < 1e-9);
        assert!((factor(2) - 0.3).abs() < 1e-9);
        assert!((factor(8) - 0.65).abs() < 1e-9);
        assert!((factor(38) - 1.0).abs() < 1e-9, "and so the next day");
    }

    #[test]
    fn ramp_is_constant_before_its_start_and_after_its_end() {
        let ramp = Ramp {
            from: HOUR,
            to: HOUR * 3,
            factor: 5.0,
        };
        assert_eq!(
            [0, 1, 2, 3, 9].map(|hour| ramp.factor(HOUR * hour)),
            [1.0, 1.0, 3.0, 5.0, 5.0]
        );
        let at_once = Ramp { to: HOUR, ..ramp };
        assert_eq!(
            [0, 1, 2].map(|hour| at_once.factor(HOUR * hour)),
            [1.0, 5.0, 5.0]
        );
    }

    /// Checks that each hour has one spike of three minutes, and that two bundles have theirs at
    /// different times unless `together_percent` correlates them.
    #[test]
    fn spikes_occur_once_per_period_and_can_be_correlated() {
        let spikes = Spikes {
            every: HOUR,
            lasting: Duration::from_secs(180),
            factor: 4.0,
        };
        let mut shape = Shape {
            spikes: Some(spikes),
            ..Shape::default()
        };
        let day = |shape: &Shape, streams| -> Vec<f64> {
            let factor = |at| shape.factor(at, KeyedRng::new(3), streams);
            minutes().map(factor).collect()
        };
        for hour in day(&shape, ONE).chunks(60) {
            assert_eq!(hour.iter().filter(|factor| **factor == 4.0).count(), 3);
            assert_eq!(hour.iter().filter(|factor| **factor == 1.0).count(), 57);
        }
        assert_ne!(day(&shape, ONE), day(&shape, OTHER));
        shape.together_percent = 100.0;
        assert_eq!(day(&shape, ONE), day(&shape, OTHER));
    }

    #[test]
    fn wander_is_bounded_and_continuous() {
        let shape = Shape {
            wander: Some(Wander {
                percent: 20.0,
                every: HOUR,
            }),
            ..Shape::default()
        };
        let factors: Vec<f64> = minutes()
            .map(|at| shape.factor(at, KeyedRng::new(3), ONE))
            .collect();
        assert!(factors.iter().all(|factor| (0.8..=1.2).contains(factor)));
        // The curve's maximum slope is 1.5 times its full range per hour.
        let leap = |pair: &[f64]| (pair[1] - pair[0]).abs();
        assert!(factors.windows(2).map(leap).fold(0.0, f64::max) <= 0.4 * 1.5 / 60.0);
        let (least, most) = factors
            .iter()
            .fold((2.0_f64, 0.0_f64), |(least, most), factor| {
                (least.min(*factor), most.max(*factor))
            });
        assert!(most - least > 0.2, "{least} to {most}");
    }
}
