//! Chooses where to cut a bundle.

use crate::ids::{Cuts, KeyRange};
use crate::planner::Traffic;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How to cut a bundle. The names are those of Apache Pulsar.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SplitAlgorithm {
    /// Cuts the bundle in the middle of its key range: [`cut_in_the_middle`].
    #[default]
    RangeEquallyDivide,
    /// Cuts the bundle into two parts with the same number of topics: [`cut_by_topic_count`].
    TopicCountEquallyDivide,
    /// Cuts the bundle at the configured positions: [`cut_at_positions`].
    SpecifiedPositionsDivide,
    /// Cuts the bundle into parts that stay within the traffic limits: [`cut_by_traffic`].
    FlowOrQpsEquallyDivide,
}

impl SplitAlgorithm {
    /// Returns the name, which never changes between releases.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::RangeEquallyDivide => "range_equally_divide",
            Self::TopicCountEquallyDivide => "topic_count_equally_divide",
            Self::SpecifiedPositionsDivide => "specified_positions_divide",
            Self::FlowOrQpsEquallyDivide => "flow_or_qps_equally_divide",
        }
    }
}

impl fmt::Display for SplitAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The key and traffic of one topic, for choosing where to cut its bundle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicLoad {
    /// The topic's key, which [`key_of`](crate::ids::key_of) computes from its name.
    pub key: u32,
    /// The topic's messages and bytes per second.
    pub traffic: Traffic,
}

/// The traffic limits for each part of a split bundle, for [`cut_by_traffic`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PartLimits {
    /// The maximum messages per second of a part, in and out together.
    pub messages: f64,
    /// The maximum bytes per second of a part, in and out together.
    pub bytes: f64,
    /// A bundle is cut only if it exceeds a limit by this many percent.
    pub difference_percent: f64,
}

/// Returns the middle of a range; `None` if it is too narrow to cut.
#[must_use]
pub fn cut_in_the_middle(range: KeyRange) -> Option<Cuts> {
    Cuts::new([range.middle()?]).ok()
}

/// Returns a cut with the same number of topics on both sides; an odd topic goes to the upper side.
/// Topics with the same key stay together: then the cut uses the gap nearest to the middle, the
/// lower one of two. `None` if there is no gap.
#[must_use]
pub fn cut_by_topic_count(range: KeyRange, keys: &[u32]) -> Option<Cuts> {
    let mut keys = inside(range, keys.iter().copied());
    keys.sort_unstable();
    let wanted = keys.len() / 2;
    let pairs = keys.iter().zip(keys.iter().skip(1)).enumerate();
    let gaps = pairs.filter(|(_, (below, above))| below < above);
    let (_, (below, above)) = gaps.min_by_key(|(index, _)| (index + 1).abs_diff(wanted))?;
    cuts_inside(range, vec![between(*below, *above)])
}

/// Returns the positions strictly inside the range, in order; `None` if there are none, or if there
/// are fewer than two topics.
#[must_use]
pub fn cut_at_positions(range: KeyRange, topics: u64, positions: &[u32]) -> Option<Cuts> {
    if topics < 2 {
        return None;
    }
    let mut positions = positions.to_vec();
    positions.sort_unstable();
    positions.dedup();
    cuts_inside(range, positions)
}

/// Cuts midway before each topic that would take a part over a limit, ignoring topics without
/// traffic. `None` if the bundle does not exceed its limits by enough, or cannot be cut.
///
/// Topics with the same key stay together, so they may take a part over its limit.
#[must_use]
pub fn cut_by_traffic(range: KeyRange, topics: &[TopicLoad], limits: PartLimits) -> Option<Cuts> {
    let sound = |topic: &&TopicLoad| range.contains(topic.key) && topic.traffic.is_sound();
    let mut topics: Vec<_> = topics.iter().filter(sound).collect();
    topics.sort_by_key(|topic| topic.key);
    let all: Traffic = topics.iter().map(|topic| topic.traffic).sum();
    let far = |limit: f64| limit + limit * limits.difference_percent / 100.0;
    if all.messages() < far(limits.messages) && all.bytes() < far(limits.bytes) {
        return None;
    }
    let has_traffic =
        |topic: &&TopicLoad| topic.traffic.messages() > 0.0 || topic.traffic.bytes() > 0.0;
    let mut cuts = Vec::new();
    let mut messages = 0.0;
    let mut bytes = 0.0;
    let mut before = None;
    for topic in topics.into_iter().filter(has_traffic) {
        let more = topic.traffic.messages();
        let more_bytes = topic.traffic.bytes();
        let exceeds = messages + more > limits.messages || bytes + more_bytes > limits.bytes;
        match before {
            Some(before) if exceeds && before < topic.key => {
                // One above the middle: only this algorithm of Apache Pulsar cuts there.
                cuts.push(before + (topic.key - before) / 2 + 1);
                (messages, bytes) = (more, more_bytes);
            }
            _ => {
                messages += more;
                bytes += more_bytes;
            }
        }
        before = Some(topic.key);
    }
    cuts_inside(range, cuts)
}

/// Returns the cut midway between two keys. The cut is always greater than `below`, because the key
/// at a cut belongs to the upper part.
const fn between(below: u32, above: u32) -> u32 {
    let middle = below + (above - below) / 2;
    if middle > below { middle } else { above }
}

fn inside(range: KeyRange, keys: impl Iterator<Item = u32>) -> Vec<u32> {
    keys.filter(|key| range.contains(*key)).collect()
}

/// Returns the `cuts` that lie strictly inside `range`, or `None` if there are none.
fn cuts_inside(range: KeyRange, cuts: Vec<u32>) -> Option<Cuts> {
    let cuts: Vec<_> = cuts
        .into_iter()
        .filter(|cut| range.can_be_cut_at(*cut))
        .collect();
    Cuts::new(cuts).ok()
}
