//! Projects the scores of brokers after bundles have moved between them.
//!
//! A bundle is assumed to use the same share of a resource as it has of its broker's traffic.
//! Bandwidth is proportional to the bytes in its direction. CPU and direct memory are proportional
//! to messages in one *forecast*, and to bytes in the other. Which is right is unknown, so a move
//! must be an improvement in both. A bundle needs the same absolute amount of a resource at its
//! destination as at its source.

use crate::planner::input::score::Weights;
use crate::planner::{BrokerLoad, Measure, Resource, Traffic};

/// The imbalance must fall by more than this share, so that rounding alone never counts as a gain.
const GAIN_MIN: f64 = 1e-9;

/// One number for each resource and forecast: CPU and direct memory by messages, the same two by
/// bytes, bandwidth in and out.
type Lanes = [f64; 6];

/// For each entry of [`Lanes`], the index of its resource in [`Weights::scored`].
const RESOURCE_OF_LANE: [usize; 6] = [0, 1, 0, 1, 2, 3];

/// The projected load of one broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Projection {
    /// The weighted usage of each resource in percent, after the moves planned so far.
    points: Lanes,
    /// The reported usage of each resource, in that resource's unit; 0 if unknown.
    usage: Lanes,
    /// How many points one unit of each resource adds on this broker; 0 if unknown.
    points_per_unit: Lanes,
    traffic: Traffic,
}

/// The usage of each resource that moves with a bundle, in that resource's unit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadShare(Lanes);

/// Two forecasts of a broker's score, in points. One assumes that CPU and memory usage are
/// proportional to messages, and the other that they are proportional to bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Scores {
    pub(crate) by_messages: f64,
    pub(crate) by_bytes: f64,
}

/// The sum of the squares of brokers' scores, for each of the two forecasts in [`Scores`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Imbalance {
    pub(crate) by_messages: f64,
    pub(crate) by_bytes: f64,
}

impl Scores {
    /// Returns the higher of the scores forecast by messages and by bytes.
    pub(crate) const fn worst(self) -> f64 {
        self.by_messages.max(self.by_bytes)
    }

    /// Returns the score if CPU and memory usage are proportional to the given measure of traffic.
    pub(crate) const fn by(self, follows: Measure) -> f64 {
        match follows {
            Measure::Messages => self.by_messages,
            Measure::Bytes => self.by_bytes,
        }
    }

    /// Returns the squared scores, which are this broker's contribution to the imbalance.
    pub(crate) fn squared(self) -> Imbalance {
        Imbalance {
            by_messages: self.by_messages * self.by_messages,
            by_bytes: self.by_bytes * self.by_bytes,
        }
    }
}

impl Imbalance {
    /// Returns the higher of the imbalances forecast by messages and by bytes.
    pub(crate) const fn worst(self) -> f64 {
        self.by_messages.max(self.by_bytes)
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            by_messages: self.by_messages + other.by_messages,
            by_bytes: self.by_bytes + other.by_bytes,
        }
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        Self {
            by_messages: self.by_messages - other.by_messages,
            by_bytes: self.by_bytes - other.by_bytes,
        }
    }

    /// Whether this imbalance is lower than `before` in both forecasts, by more than a rounding
    /// error.
    pub(crate) fn improves_on(self, before: Self) -> bool {
        let falls = |now: f64, before: f64| now < before * (1.0 - GAIN_MIN);
        falls(self.by_messages, before.by_messages) && falls(self.by_bytes, before.by_bytes)
    }

    /// Whether this imbalance is at most `before` in both forecasts, apart from rounding errors.
    pub(crate) fn is_no_worse_than(self, before: Self) -> bool {
        let stays = |now: f64, before: f64| now <= before * (1.0 + GAIN_MIN);
        stays(self.by_messages, before.by_messages) && stays(self.by_bytes, before.by_bytes)
    }
}

impl Projection {
    /// Creates the projection of a broker from its report, before any move.
    pub(crate) fn new(load: &BrokerLoad, weights: Weights) -> Self {
        let known = weights.scored().map(|(kind, weight)| {
            let resource = load.resource(kind);
            let usable = resource.filter(|resource| resource.percent().is_some());
            usable.map(|resource: Resource| {
                let points = resource.percent().unwrap_or(0.0) * weight;
                (points, resource.usage, weight * 100.0 / resource.limit)
            })
        });
        let mut projection = Self {
            points: [0.0; 6],
            usage: [0.0; 6],
            points_per_unit: [0.0; 6],
            traffic: load.traffic,
        };
        let lanes = projection.points.iter_mut().zip(&mut projection.usage);
        let lanes = lanes.zip(&mut projection.points_per_unit);
        for (((points, usage), per_unit), resource) in lanes.zip(RESOURCE_OF_LANE) {
            if let Some(Some(known)) = known.get(resource) {
                (*points, *usage, *per_unit) = *known;
            }
        }
        projection
    }

    /// Returns the resource usage that moves with a bundle of this broker, by its share of the
    /// reported traffic.
    pub(crate) fn load_share_of(&self, traffic: &Traffic) -> LoadShare {
        let messages = share(traffic.messages(), self.traffic.messages());
        let bytes = share(traffic.bytes(), self.traffic.bytes());
        // Without any traffic of one measure, the resources follow the other one.
        let (by_messages, by_bytes) = match (messages, bytes) {
            (Some(messages), Some(bytes)) => (messages, bytes),
            (Some(share), None) | (None, Some(share)) => (share, share),
            (None, None) => (0.0, 0.0),
        };
        let share_by =
            |moved: f64, all: f64| share(moved, all).unwrap_or(f64::from(u8::from(moved > 0.0)));
        let shares = [
            by_messages,
            by_messages,
            by_bytes,
            by_bytes,
            share_by(traffic.throughput_in, self.traffic.throughput_in),
            share_by(traffic.throughput_out, self.traffic.throughput_out),
        ];
        let mut load_share = shares;
        for (load_share, usage) in load_share.iter_mut().zip(self.usage) {
            *load_share *= usage;
        }
        LoadShare(load_share)
    }

    /// Returns the expected scores.
    pub(crate) fn scores(&self) -> Scores {
        let [cpu_m, memory_m, cpu_b, memory_b, bytes_in, bytes_out] = self.points;
        let both = bytes_in.max(bytes_out).max(0.0);
        Scores {
            by_messages: cpu_m.max(memory_m).max(both),
            by_bytes: cpu_b.max(memory_b).max(both),
        }
    }

    /// Returns the projection without a bundle.
    pub(crate) fn without(mut self, load_share: &LoadShare) -> Self {
        self.change(load_share, -1.0);
        self
    }

    /// Returns the projection with one more bundle.
    pub(crate) fn with(mut self, load_share: &LoadShare) -> Self {
        self.change(load_share, 1.0);
        self
    }

    fn change(&mut self, load_share: &LoadShare, sign: f64) {
        let lanes = self.points.iter_mut().zip(self.points_per_unit);
        for ((points, per_unit), units) in lanes.zip(load_share.0) {
            // Skip zeros: zero times an infinite factor is not a number.
            if units > 0.0 {
                *points += sign * units * per_unit;
            }
        }
    }

    /// Returns by how many points this broker's score would fall without a bundle, in the forecast
    /// where it falls more.
    pub(crate) fn points_of(&self, load_share: &LoadShare) -> f64 {
        let after = self.without(load_share).scores();
        let now = self.scores();
        (now.by_messages - after.by_messages).max(now.by_bytes - after.by_bytes)
    }
}

/// Returns `moved` as a share of `all`, or `None` if `all` is not positive. At most 1, because
/// bundles may add up to more than their broker reports.
fn share(moved: f64, all: f64) -> Option<f64> {
    if all > 0.0 {
        Some((moved / all).min(1.0))
    } else {
        None
    }
}
