//! Which bundles are split in a round, and why the others are not.

use super::{MIB, bundle, cluster, messages, slice, whole_range};
use crate::support;
use crate::support::book::{TestLog, lower};
use deedbook::balance::{Splitter, find_cuts};
use deedbook::ids::{BrokerId, BundleId, KeyRange};
use deedbook::planner::split::{
    Config, NoSplitReason, PartLimits, SplitAlgorithm, SplitContext, SplitPlan, SplitReason,
    SplitStrategy, TopicLoad, Topics, cut_by_topic_count, cut_by_traffic, cut_in_the_middle,
};
use deedbook::planner::{BundleLoad, Resource, Traffic};
use deedbook::protocol::{Action, Answer, Refused, Request};
use deedbook::{Cuts, OwnershipLog};

const NONE: [u32; 0] = [];

/// Plans a round for one bundle that was too big for enough rounds.
fn round_with(
    config: Config,
    load: BundleLoad,
    range: KeyRange,
    topics: &[TopicLoad],
) -> SplitPlan {
    let name = bundle(&format!("t/n/{range}"));
    let config = Config { hits: 0, ..config };
    let topics = match topics {
        [] => Topics::new(),
        _ => [(name.clone(), topics.to_vec())].into(),
    };
    let mut strategy = SplitStrategy::new(config).unwrap();
    let around = SplitContext {
        topics,
        ..SplitContext::default()
    };
    strategy.plan(&cluster(&[(name, load)]), &around)
}

fn hot(topics: u64) -> BundleLoad {
    BundleLoad {
        short_term: messages(50_000.0),
        topics,
        ..BundleLoad::default()
    }
}

fn at(key: u32, rate: f64) -> TopicLoad {
    TopicLoad {
        key,
        traffic: messages(rate),
    }
}

/// A bundle may be cut into more than two parts.
#[test]
fn several_cuts_make_parts_that_cover_the_bundle() {
    let range = KeyRange::new(0xaaaa_aaa8, 0xc71c_71c4).unwrap();
    let config = Config {
        message_rate_max: 250.0,
        algorithm: SplitAlgorithm::FlowOrQpsEquallyDivide,
        ..Config::default()
    };
    let topics: Vec<_> = (0..54)
        .map(|i| at(range.lower() + i * 8_000_000, 2077.9 / 54.0))
        .collect();
    let load = BundleLoad {
        short_term: messages(2077.9),
        topics: 54,
        ..BundleLoad::default()
    };
    let plan = round_with(config.clone(), load, range, &topics);
    let cuts = &plan.splits[0].cuts;
    // Six times 38.5 messages fit below 250: 54 make nine parts.
    assert_eq!(cuts.part_count(), 9);
    assert!(cuts.divide(range));

    // If the namespace has room for two more bundles, only the first two cuts are made.
    let config = Config {
        namespace_bundles_max: 3,
        ..config
    };
    let fewer = round_with(config, load, range, &topics);
    assert_eq!(fewer.splits[0].cuts.as_slice(), &cuts.as_slice()[..2]);
}

/// A bundle with one topic, with one key for all topics, or with a range of one key.
#[test]
fn bundle_without_a_possible_cut_is_not_split() {
    let config = Config::default;
    let none = |plan: SplitPlan, whole| {
        assert!(plan.splits.is_empty(), "{plan:?}");
        assert_eq!(plan.whole.into_values().collect::<Vec<_>>(), [whole]);
    };
    none(
        round_with(config(), hot(1), whole_range(), &[]),
        NoSplitReason::OneTopic,
    );
    let same = [at(7, 25_000.0), at(7, 25_000.0)];
    none(
        round_with(config(), hot(2), whole_range(), &same),
        NoSplitReason::OneTopic,
    );
    let narrow = KeyRange::new(7, 8).unwrap();
    none(
        round_with(config(), hot(2), narrow, &[]),
        NoSplitReason::NoCut,
    );
}

/// The report is older than the split.
#[test]
fn report_of_a_splitting_bundle_is_ignored() {
    let parent = bundle("t/n/0x00000000_0xffffffff");
    let child = bundle("t/n/0x7fffffff_0xffffffff");
    let mut strategy = SplitStrategy::new(Config::default()).unwrap();
    let load = cluster(&[(parent.clone(), hot(9))]);
    let mut plan = |splitting: &[&BundleId]| {
        let splitting = splitting.iter().map(|bundle| (*bundle).clone()).collect();
        strategy.plan(
            &load,
            &SplitContext {
                splitting,
                ..SplitContext::default()
            },
        )
    };
    assert!((0..3).all(|_| plan(&[]).splits.is_empty()));
    assert_eq!(plan(&[]).splits.len(), 1);
    for _ in 0..9 {
        let late = plan(&[&parent]);
        assert!(late.splits.is_empty());
        assert_eq!(late.whole[&parent], NoSplitReason::Splitting);
        assert!(plan(&[&child]).splits.is_empty());
    }
    // The count starts again.
    assert_eq!(
        plan(&[]).whole[&parent],
        NoSplitReason::Hits { hits: 1, needed: 3 }
    );
}

#[test]
fn split_needs_consecutive_hits_and_names_the_first_exceeded_limit() {
    let name = bundle("t/n/0x00000000_0xffffffff");
    let mut strategy = SplitStrategy::new(Config::default()).unwrap();
    let mut plan =
        |load| strategy.plan(&cluster(&[(name.clone(), load)]), &SplitContext::default());
    for _ in 0..3 {
        assert!(plan(hot(9)).splits.is_empty());
    }
    let cool = BundleLoad {
        short_term: Traffic {
            throughput_out: 100.0 * MIB,
            ..messages(30_000.0)
        },
        topics: 1000,
        producers: 500,
        consumers: 500,
        ..BundleLoad::default()
    };
    assert_eq!(plan(cool), SplitPlan::default(), "limits may be reached");
    assert_eq!(
        plan(hot(9)).whole[&name],
        NoSplitReason::Hits { hits: 1, needed: 3 }
    );
    let all = BundleLoad {
        producers: 9999,
        ..hot(1001)
    };
    (0..2).for_each(|_| drop(plan(all)));
    let reason = plan(all).splits[0].reason;
    assert_eq!(
        reason,
        SplitReason::Topics {
            topics: 1001,
            max: 1000
        }
    );
    for rate in [f64::NAN, f64::INFINITY] {
        let absurd = BundleLoad {
            short_term: messages(rate),
            topics: 9,
            ..BundleLoad::default()
        };
        assert_eq!(plan(absurd).whole[&name], NoSplitReason::UnsoundTraffic);
    }
}

/// The bundle that exceeds its limit by the largest factor comes first, however narrow it is; a
/// round makes only as many splits as allowed, and only one of two overlapping bundles is split.
#[test]
fn splits_are_ordered_by_excess() {
    let [wide, narrow, other] = [
        "t/n/0x00000000_0x80000000",
        "t/n/0x80000000_0x90000000",
        "t/n/0x90000000_0xa0000000",
    ]
    .map(bundle);
    let hotter = |rate| BundleLoad {
        short_term: messages(rate),
        ..hot(9)
    };
    let mut bundles = vec![
        (wide.clone(), hotter(40_000.0)),
        (narrow.clone(), hotter(60_000.0)),
        (other.clone(), hotter(50_000.0)),
    ];
    let plan = |bundles: &[(BundleId, BundleLoad)], max| {
        let config = Config {
            hits: 0,
            splits_per_round_max: max,
            ..Config::default()
        };
        let mut strategy = SplitStrategy::new(config).unwrap();
        let plan = strategy.plan(&cluster(bundles), &SplitContext::default());
        let split: Vec<_> = plan.splits.into_iter().map(|split| split.bundle).collect();
        (split, plan.whole)
    };
    let (split, whole) = plan(&bundles, 2);
    assert_eq!(split, [narrow.clone(), other.clone()]);
    assert_eq!(whole, [(wide.clone(), NoSplitReason::RoundFull)].into());
    // An old report of the bundle that was split into these two.
    let parent = bundle("t/n/0x80000000_0xa0000000");
    bundles.push((parent.clone(), hotter(55_000.0)));
    let (split, whole) = plan(&bundles, 9);
    assert_eq!(split, [narrow, other, wide]);
    assert_eq!(whole, [(parent, NoSplitReason::Splitting)].into());
}

/// A bundle that two brokers report counts as one bundle of its namespace.
#[test]
fn bundle_that_is_reported_twice_counts_once() {
    let name = bundle("t/n/0x00000000_0x10000000");
    let cool = bundle("t/n/0x10000000_0x20000000");
    let quiet = BundleLoad::default();
    let mut load = cluster(&[(name, hot(9)), (cool.clone(), quiet)]);
    let twice = cluster(&[(cool, quiet)]).brokers.into_values();
    let second = BrokerId::new("broker-2").unwrap();
    load.brokers
        .extend(twice.map(|broker_load| (second.clone(), broker_load)));
    let config = Config {
        hits: 0,
        namespace_bundles_max: 3,
        ..Config::default()
    };
    let plan = SplitStrategy::new(config)
        .unwrap()
        .plan(&load, &SplitContext::default());
    assert_eq!(plan.splits.len(), 1, "{plan:?}");
}

#[test]
fn topics_of_one_key_stay_together() {
    let cut = |keys: &[u32]| slice(cut_by_topic_count(whole_range(), keys));
    assert_eq!(cut(&[5, 5]), NONE);
    assert_eq!(cut(&[5]), NONE);
    assert_eq!(cut(&[]), NONE);
    // The middle of 5 and 6 is 5, which belongs to the lower part.
    assert_eq!(cut(&[6, 5]), [6]);
    // The gap nearest to the middle, the lower one of two.
    assert_eq!(cut(&[10, 20, 20, 20, 20, 30]), [15]);
    assert_eq!(cut(&[10, 10, 10, 10, 20, 30]), [15]);
    let range = KeyRange::new(15, 40).unwrap();
    assert_eq!(slice(cut_by_topic_count(range, &[1, 2, 3, 20, 30])), [25]);
}

#[test]
fn traffic_cuts_keep_keys_together_and_ignore_idle_topics() {
    let limits = PartLimits {
        messages: 100.0,
        bytes: MIB,
        difference_percent: 10.0,
    };
    let cut = |topics: &[TopicLoad]| slice(cut_by_traffic(whole_range(), topics, limits));
    // Not far enough above the limit: less than 110.
    assert_eq!(cut(&[at(10, 60.0), at(20, 49.0)]), NONE);
    assert_eq!(cut(&[at(10, 60.0), at(20, 50.0)]), [16]);
    // An idle topic in between does not change the cut.
    assert_eq!(cut(&[at(10, 60.0), at(19, 0.0), at(20, 50.0)]), [16]);
    assert_eq!(cut(&[at(10, 60.0), at(10, 60.0), at(30, 60.0)]), [21]);
    assert_eq!(cut(&[at(10, 60.0), at(10, 60.0)]), NONE);
    // A load exactly at the limit does not exceed it.
    assert_eq!(cut(&[at(10, 60.0), at(20, 40.0), at(30, 60.0)]), [26]);
    let bytes = |key| TopicLoad {
        key,
        traffic: Traffic {
            throughput_in: MIB,
            ..Traffic::default()
        },
    };
    assert_eq!(cut(&[bytes(10), bytes(20)]), [16]);
    // Topics of other bundles do not count.
    let half = KeyRange::new(0, 15).unwrap();
    let topics = [at(10, 60.0), at(12, 49.0), at(20, 60.0)];
    assert_eq!(slice(cut_by_traffic(half, &topics, limits)), NONE);
}

/// A request carries the version of the row in the table; there is none for a broker that is no
/// longer the owner.
#[test]
fn split_request_carries_the_row_version() {
    let book = TestLog::with_owner();
    let parent = lower();
    let mut load = cluster(&[(parent.clone(), hot(9))]);
    let reported = load
        .brokers
        .remove(&BrokerId::new("broker-1").unwrap())
        .unwrap();
    load.brokers.insert(support::broker("a"), reported);
    let config = Config {
        hits: 0,
        ..Config::default()
    };
    let mut splitter = Splitter::new(config).unwrap();
    let plan = splitter.round(&book.table, load.clone(), Topics::new());
    let middle = slice(cut_in_the_middle(parent.range()));
    assert_eq!(plan.splits[0].cuts.as_slice(), middle);
    let due = splitter.due();
    assert_eq!(due.len(), 1);
    match due[0].request() {
        Request::Bundle {
            bundle,
            expected,
            action: Action::Split { cuts },
        } => {
            assert_eq!(
                (&bundle, expected),
                (&parent, Some(support::at(book.version())))
            );
            assert_eq!(cuts.as_slice(), middle);
        }
        other => panic!("{other:?}"),
    }
    // The split is in progress: another round does not request it again.
    let plan = splitter.round(&book.table, load.clone(), Topics::new());
    assert_eq!(plan.whole[&parent], NoSplitReason::Splitting);
    assert!(splitter.due().is_empty());

    let reported = load.brokers.remove(&support::broker("a")).unwrap();
    load.brokers.insert(support::broker("b"), reported);
    splitter.on_answer(&parent, Answer::Closed).unwrap();
    let plan = splitter.round(&book.table, load.clone(), Topics::new());
    assert_eq!(plan, SplitPlan::default(), "`b` does not own it");
}

/// A namespace may be nearly full of bundles that no broker reports.
#[test]
fn unreported_bundles_count_for_the_namespace() {
    let name = bundle("t/n/0x00000000_0x10000000");
    let load = cluster(&[(name.clone(), hot(9))]);
    for (bundles, splits) in [(127, 1), (128, 0)] {
        let config = Config {
            hits: 0,
            ..Config::default()
        };
        let around = SplitContext {
            bundles: [(name.namespace().clone(), bundles)].into(),
            ..SplitContext::default()
        };
        let plan = SplitStrategy::new(config).unwrap().plan(&load, &around);
        assert_eq!(plan.splits.len(), splits, "{plan:?}");
    }
}

/// Each bundle is cut at the given positions inside it; a bundle without any stays whole.
#[test]
fn configured_positions_cut_the_bundles_that_contain_them() {
    let lower = bundle("t/n/0x00000000_0x80000000");
    let upper = bundle("t/n/0x80000000_0xffffffff");
    let load = cluster(&[(lower.clone(), hot(9)), (upper.clone(), hot(9))]);
    let config = Config {
        hits: 0,
        algorithm: SplitAlgorithm::SpecifiedPositionsDivide,
        positions: vec![0x3000_0000, 0x1000_0000, 0x8000_0000, 0],
        ..Config::default()
    };
    let mut strategy = SplitStrategy::new(config).unwrap();
    let plan = strategy.plan(&load, &SplitContext::default());
    assert_eq!(plan.splits.len(), 1);
    assert_eq!(plan.splits[0].bundle, lower);
    assert_eq!(plan.splits[0].cuts.as_slice(), [0x1000_0000, 0x3000_0000]);
    assert_eq!(plan.whole[&upper], NoSplitReason::NoCut);
}

/// For a split by hand, the bundle need not be too big: only its owner, its topics and the number
/// of bundles of its namespace matter.
#[test]
fn bundle_can_be_cut_on_request() {
    let book = TestLog::with_owner();
    let parent = lower();
    let cut = |config, topics: &[TopicLoad], table| {
        find_cuts(&SplitStrategy::new(config).unwrap(), &parent, topics, table)
    };
    let by_count = || Config {
        algorithm: SplitAlgorithm::TopicCountEquallyDivide,
        ..Config::default()
    };
    let topic = |key| TopicLoad {
        key,
        ..TopicLoad::default()
    };
    let keys = [1, 2, 9].map(topic);
    let (version, cuts) = cut(by_count(), &keys, &book.table).unwrap();
    assert_eq!(version, support::at(book.version()));
    // Between the first and the second: one topic on one side, two on the other.
    assert_eq!(cuts.as_slice(), [2]);

    let whole = |why| {
        let bundle = parent.clone();
        Err(Refused::StaysWhole { bundle, why })
    };
    let one = [topic(5), topic(5)];
    assert_eq!(
        cut(by_count(), &one, &book.table),
        whole(NoSplitReason::NoCut)
    );
    let full = Config {
        namespace_bundles_max: 2,
        ..Config::default()
    };
    let max = full.namespace_bundles_max;
    let found = cut(full, &[], &book.table);
    assert_eq!(found, whole(NoSplitReason::NamespaceFull { max }));
}

/// Neither bundle exceeds half of the CPU for four rounds in a row, but the first does on average.
#[test]
fn bundle_is_split_by_its_lasting_cpu_usage() {
    let book = TestLog::with_owner();
    for (cycle, is_split) in [([90.0, 90.0, 30.0], true), ([90.0, 10.0, 10.0], false)] {
        let mut splitter = Splitter::new(Config::default()).unwrap();
        let has_split = cycle.repeat(20).into_iter().any(|percent| {
            let mut busy = hot(9);
            busy.short_term = messages(50.0 * percent);
            let mut load = cluster(&[(lower(), busy)]);
            let (_, mut report) = load.brokers.pop_first().unwrap();
            report.cpu = Some(Resource::new(percent, 100.0));
            load.brokers.insert(support::broker("a"), report);
            let plan = splitter.round(&book.table, load, Topics::new());
            !plan.splits.is_empty()
        });
        assert_eq!(has_split, is_split, "{cycle:?}");
    }
}

/// The ordinary bundle has a hundredth of the traffic, and so needs less than one point of CPU.
#[test]
fn cpu_usage_of_partitions_is_not_charged_to_other_bundles() {
    let mut log = OwnershipLog::memory();
    let owner = support::broker("broker-1");
    let bundles = [("t/jobs~fixed", 990.0), ("t/small", 10.0)].map(|(name, rate)| {
        let created = log.ensure_namespace(&name.parse().unwrap(), Cuts::bundles(1));
        let bundle = created.unwrap().remove(0);
        log.assign(&bundle, &owner).unwrap();
        let short_term = messages(rate);
        (
            bundle,
            BundleLoad {
                short_term,
                ..hot(9)
            },
        )
    });
    let mut load = cluster(&bundles);
    load.brokers.get_mut(&owner).unwrap().cpu = Some(Resource::new(80.0, 100.0));

    let mut splitter = Splitter::new(Config::default()).unwrap();
    for _ in 0..20 {
        let plan = splitter.round(log.view(), load.clone(), Topics::new());
        assert!(plan.splits.is_empty(), "{plan:?}");
    }
}
