//! Where a range is cut. Positions and names are those of Apache Pulsar.

use super::{MIB, slice, whole_range};
use deedbook::ids::{KeyRange, key_of};
use deedbook::planner::Traffic;
use deedbook::planner::split::{
    PartLimits, SplitAlgorithm, TopicLoad, cut_by_topic_count, cut_by_traffic, cut_in_the_middle,
};

#[test]
fn range_is_cut_in_the_middle() {
    for (lower, upper, middle) in [
        (10, u32::MAX, 0x8000_0004),
        (0, u32::MAX, 0x7fff_ffff),
        (0, 0x7fff_ffff, 0x3fff_ffff),
        (0x7fff_ffff, u32::MAX, 0xbfff_ffff),
        (0x3fff_ffff, 0x7fff_ffff, 0x5fff_ffff),
        (0xbfff_ffff, u32::MAX, 0xdfff_ffff),
    ] {
        let range = KeyRange::new(lower, upper).unwrap();
        assert_eq!(slice(cut_in_the_middle(range)), [middle], "{range}");
    }
}

#[test]
fn topic_count_cut_halves_the_topics() {
    let topics = ["a", "b", "c"].map(key_of);
    assert_eq!(topics, [3_904_355_907, 1_908_338_681, 112_844_655]);
    let cuts = cut_by_topic_count(whole_range(), &topics);
    assert_eq!(slice(cuts), [1_010_591_668]);
}

/// Partitions of twelve topics, and one topic that is busier: every part stays within the limits.
#[test]
fn traffic_cuts_keep_each_part_within_the_limits() {
    let topic = |name: String, rate| TopicLoad {
        key: key_of(&format!("persistent://test-tenant1/test-namespace1/{name}")),
        traffic: Traffic {
            message_rate_in: rate,
            message_rate_out: 25.0,
            throughput_in: 1000.0,
            throughput_out: 1000.0,
        },
    };
    let mut topics = vec![topic("test695-partition-0".to_owned(), 35.0)];
    for topic_number in 1..=12 {
        let rate = if topic_number <= 5 { 24.5 } else { 25.5 };
        let partitions =
            (0..20).map(|part| topic(format!("test{topic_number}-partition-{part}"), rate));
        topics.extend(partitions);
    }
    let limits = PartLimits {
        messages: 1010.0,
        bytes: 100.0 * MIB,
        difference_percent: 10.0,
    };
    let cuts = cut_by_traffic(whole_range(), &topics, limits).unwrap();
    assert_eq!(cuts.part_count(), 13, "as few as hold them");
    for part in cuts.parts(whole_range()) {
        let inside = topics.iter().filter(|topic| part.contains(topic.key));
        let all: Traffic = inside.map(|topic| topic.traffic).sum();
        assert!(all.messages() < limits.messages, "{part}");
    }
}

#[test]
fn algorithms_parse_by_name() {
    let parse = |name: &str| serde_json::from_value::<SplitAlgorithm>(name.into()).ok();
    for (name, algorithm) in [
        ("range_equally_divide", SplitAlgorithm::RangeEquallyDivide),
        (
            "topic_count_equally_divide",
            SplitAlgorithm::TopicCountEquallyDivide,
        ),
        (
            "specified_positions_divide",
            SplitAlgorithm::SpecifiedPositionsDivide,
        ),
        (
            "flow_or_qps_equally_divide",
            SplitAlgorithm::FlowOrQpsEquallyDivide,
        ),
    ] {
        assert_eq!(parse(name), Some(algorithm));
        assert_eq!(algorithm.name(), name);
    }
    assert_eq!(parse("whatever"), None);
}
