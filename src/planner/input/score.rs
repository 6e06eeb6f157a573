//! Computes how loaded a broker is, in exact arithmetic or in Apache Pulsar's.

use crate::planner::{BrokerLoad, Mode, Resource, ResourceKind, Score};
use serde::{Deserialize, Serialize};

/// The weights by which resource usage is multiplied to score a broker. The score is the highest
/// weighted percentage, and a resource with the weight 0 does not count.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Weights {
    /// The weight of CPU usage in a broker's score. Default: 1.
    pub cpu: f64,
    /// The weight of memory outside of the heap in a broker's score. Default: 0, because this
    /// memory does not follow the load: brokers keep it for later use, so moving bundles away need
    /// not lower it.
    pub direct_memory: f64,
    /// The weight of incoming bandwidth in a broker's score. Default: 1.
    pub bandwidth_in: f64,
    /// The weight of outgoing bandwidth in a broker's score. Default: 1.
    pub bandwidth_out: f64,
}

impl Default for Weights {
    fn default() -> Self {
        Self {
            cpu: 1.0,
            direct_memory: 0.0,
            bandwidth_in: 1.0,
            bandwidth_out: 1.0,
        }
    }
}

impl Weights {
    /// Returns the scored resources with their weights. Heap memory is not scored.
    pub(in crate::planner) const fn scored(self) -> [(ResourceKind, f64); 4] {
        [
            (ResourceKind::Cpu, self.cpu),
            (ResourceKind::DirectMemory, self.direct_memory),
            (ResourceKind::BandwidthIn, self.bandwidth_in),
            (ResourceKind::BandwidthOut, self.bandwidth_out),
        ]
    }

    /// Returns the resources that have a positive weight, with their weights.
    pub(in crate::planner) fn counted(self) -> impl Iterator<Item = (ResourceKind, f64)> {
        let scored = self.scored().into_iter();
        scored.filter(|(_, weight)| *weight > 0.0)
    }

    /// Returns the weights with the names of their settings.
    pub(in crate::planner) const fn settings(self) -> [(&'static str, f64); 4] {
        [
            ("weights.cpu", self.cpu),
            ("weights.direct_memory", self.direct_memory),
            ("weights.bandwidth_in", self.bandwidth_in),
            ("weights.bandwidth_out", self.bandwidth_out),
        ]
    }
}

/// Computes the score of a broker. Without any valid report, the safe mode returns `None`, the
/// reference mode 0 points.
pub(crate) fn score(load: &BrokerLoad, weights: Weights, mode: Mode) -> Option<Score> {
    let score = match mode {
        Mode::Safe => fullest(load, weights, Resource::percent),
        Mode::Reference => fullest(load, weights, percent_in_single_precision),
    };
    let unknown = score.unknown.len() == weights.counted().count();
    (mode == Mode::Reference || !unknown).then_some(score)
}

/// Returns the average, 0 for no scores. Sorts first, so that the order of the input does not even
/// change the last digit.
pub(crate) fn average(scores: impl IntoIterator<Item = f64>) -> f64 {
    let mut scores: Vec<_> = scores.into_iter().collect();
    scores.sort_by(f64::total_cmp);
    scores.iter().sum::<f64>() / scores.len().max(1) as f64
}

/// Returns the weighted percentage of the fullest resource. Ignores unknown resources; 0 if all are
/// unknown.
fn fullest(
    load: &BrokerLoad,
    weights: Weights,
    percent: impl Fn(Resource) -> Option<f64>,
) -> Score {
    let mut score = Score::from_points(0.0);
    for (kind, weight) in weights.counted() {
        match load.resource(kind).and_then(&percent) {
            Some(percent) if percent * weight > score.points => {
                score.points = percent * weight;
                score.resource = Some(kind);
            }
            Some(_) => {}
            None => score.unknown.push(kind),
        }
    }
    score
}

/// Computes a percentage in single precision, as Apache Pulsar does: 30 of 100 is 30.000002 %.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the reference keeps percentages in single precision"
)]
fn percent_in_single_precision(resource: Resource) -> Option<f64> {
    let percent = resource.usage as f32 / resource.limit as f32 * 100.0;
    resource
        .ratio()
        .and(percent.is_finite().then_some(f64::from(percent)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scored(load: &BrokerLoad, mode: Mode) -> Option<Score> {
        let direct_memory = 1.0;
        let weights = Weights {
            direct_memory,
            ..Weights::default()
        };
        score(load, weights, mode)
    }

    #[test]
    fn direct_memory_is_ignored_by_default() {
        let mut load = BrokerLoad {
            direct_memory: Some(Resource::new(90.0, 100.0)),
            ..BrokerLoad::default()
        };
        assert_eq!(score(&load, Weights::default(), Mode::Safe), None);
        load.cpu = Some(Resource::new(10.0, 100.0));
        let score = score(&load, Weights::default(), Mode::Safe).unwrap();
        assert_eq!(score.to_string(), "10.0 points (cpu)");
        assert!(!score.unknown.contains(&ResourceKind::DirectMemory));
    }

    #[test]
    fn score_is_rounded_only_in_reference_mode() {
        let mut load = BrokerLoad::default();
        for (usage, rounded) in [
            (30.0, 30.000_001_907_348_633),
            (60.0, 60.000_003_814_697_266),
            (53.0, 52.999_996_185_302_734),
        ] {
            load.cpu = Some(Resource::new(usage, 100.0));
            let points = scored(&load, Mode::Reference).unwrap().points;
            assert!((points - rounded).abs() < 1e-12, "{usage}: {points}");
            let points = scored(&load, Mode::Safe).unwrap().points;
            assert_eq!(points, usage);
        }
    }

    #[test]
    fn score_is_the_fullest_resource_except_heap_memory() {
        let load = BrokerLoad {
            cpu: Some(Resource::new(100.0, 400.0)),
            memory: Some(Resource::new(99.0, 100.0)),
            direct_memory: Some(Resource::new(f64::NAN, 100.0)),
            bandwidth_in: Some(Resource::new(60.0, 100.0)),
            ..BrokerLoad::default()
        };
        let score = scored(&load, Mode::Safe).unwrap();
        assert_eq!(score.to_string(), "60.0 points (bandwidth in)");
        assert_eq!(
            score.unknown,
            [ResourceKind::DirectMemory, ResourceKind::BandwidthOut]
        );
    }

    #[test]
    fn invalid_report_scores_none_in_safe_mode_and_zero_in_reference_mode() {
        let load = BrokerLoad {
            cpu: Some(Resource::new(50.0, 0.0)),
            ..BrokerLoad::default()
        };
        assert_eq!(scored(&load, Mode::Safe), None);
        assert_eq!(scored(&load, Mode::Reference).map(|s| s.points), Some(0.0));
    }
}
