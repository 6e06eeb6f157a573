//! Recognises brokers that are empty, or are still being filled.

use super::level::{MEMORY, Smoothing};
use super::node::Node;

/// A broker counts as nearly empty if its score is below the median by at least this fraction of
/// the median. Smaller gaps also occur when all load jumps, and some estimates follow sooner than
/// others.
const NEARLY_EMPTY: f64 = 0.9;

/// Below this median score the cluster is idle, and ratios between scores mean nothing.
const IDLE_POINTS: f64 = 1.0;

/// How far a broker's score is below the median, as a fraction of the median. For a broker that was
/// recently empty, the value from that time is kept.
///
/// Filling a broker can take several rounds. Without this memory, it would look like any other
/// cold broker after the first of them (`avg_keeps_filling_a_new_broker_despite_heavy_noise`).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shortfall {
    share: f64,
    /// The seconds since `share` was measured.
    age: f64,
}

impl Shortfall {
    /// Records one round, and returns the share of the median score that the broker lacks or
    /// recently lacked. Returns 0 if it has reached the median.
    pub(super) fn observe(&mut self, node: &Node<'_>, median: f64, smoothing: Smoothing) -> f64 {
        self.age += smoothing.elapsed;
        if node.score() >= median {
            return 0.0;
        }
        // Even an empty broker uses some CPU.
        let share = if node.report.load.bundles.is_empty() {
            1.0
        } else if median < IDLE_POINTS {
            0.0
        } else {
            1.0 - node.score() / median
        };
        let is_being_filled = self.share >= NEARLY_EMPTY && self.age <= MEMORY.as_secs_f64();
        if !is_being_filled || share >= self.share {
            *self = Self { share, age: 0.0 };
        }
        self.share
    }
}

/// Returns the median score of the brokers that have bundles, which may be a minority after a
/// scale-out. The mean would not do, because one bundle that fills a whole broker can raise it
/// above all other scores.
pub(super) fn median_score(nodes: &[Node<'_>]) -> f64 {
    let owners = nodes
        .iter()
        .filter(|node| !node.report.load.bundles.is_empty());
    let mut scores: Vec<_> = owners.map(Node::score).collect();
    scores.sort_by(f64::total_cmp);
    scores.get(scores.len() / 2).copied().unwrap_or(0.0)
}
