//! Plans of splits. `model` covers them in random histories.

use super::{owned_log, tear_last_write};
use crate::support::*;
use deedbook::ownership_log::Error;
use deedbook::planner::split::{Config, SplitContext, SplitPlan, SplitStrategy};
use deedbook::planner::{BundleLoad, ClusterLoad};
use deedbook::state::PARTS_MAX;
use deedbook::{BundleId, Cuts, NextState, OwnershipLog, Partitions};

/// The bundles `0..100`, `100..200` and the rest of the keys, and a partition. `a` owns them all.
fn log_with_a_partition() -> (OwnershipLog, [BundleId; 4]) {
    let mut log = OwnershipLog::memory();
    let mut bundles = log
        .ensure_namespace(&namespace("t/n"), Some(cuts(&[100, 200])))
        .unwrap();
    let jobs = Partitions::new("t/jobs", 1).unwrap();
    bundles.extend(log.ensure_namespace(jobs.namespace(), None).unwrap());
    for bundle in &bundles {
        log.assign(bundle, &broker("a")).unwrap();
    }
    (log, bundles.try_into().unwrap())
}

/// Plans a round in which all of these bundles have twice the allowed message rate.
fn plan_for_hot(bundles: &[BundleId], topics: u64) -> SplitPlan {
    let mut hot = BundleLoad {
        topics,
        ..BundleLoad::default()
    };
    hot.short_term.message_rate_in = 60_000.0;
    let mut load = ClusterLoad::default();
    let report = load.brokers.entry(broker("a")).or_default();
    report
        .bundles
        .extend(bundles.iter().map(|bundle| (bundle.clone(), Some(hot))));
    let config = Config {
        hits: 0,
        ..Config::default()
    };
    SplitStrategy::new(config)
        .unwrap()
        .plan(&load, &SplitContext::default())
}

#[test]
fn plan_is_stored_with_its_cuts_or_not_at_all() {
    const HALF: u32 = 1 << 31;
    let a = broker("a");
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 2);
    let plan = split_plan([
        (&bundles[0], &a, cuts(&[5, 9])),
        (&bundles[1], &a, cuts(&[HALF + 1])),
    ]);
    log.carry_out_splits(&plan).unwrap();
    drop(log);
    tear_last_write(directory.path());

    let mut log = OwnershipLog::open(directory.path()).unwrap();
    assert!(log.view().owned_by(&a).eq(&bundles));
    log.carry_out_splits(&plan).unwrap();
    log.rebuild().unwrap();
    let starts = log.view().owned_by(&a).map(|child| child.range().lower());
    assert_eq!(Vec::from_iter(starts), [0, 5, 9, HALF, HALF + 1]);
}

#[test]
fn one_bad_split_refuses_the_whole_plan() {
    let [a, b] = ["a", "b"].map(broker);
    let (mut log, [first, busy, wide, partition]) = log_with_a_partition();
    log.append(&a, &busy, NextState::Splitting { at: &cuts(&[150]) })
        .unwrap()
        .unwrap();
    let too_many = Cuts::even(wide.range(), PARTS_MAX as u32 + 1).unwrap();
    let end = log.view().next();
    for (bad, expected) in [
        ((&wide, &b, cuts(&[300])), "stale"),
        ((&busy, &a, cuts(&[150])), "stale"),
        ((&first, &a, cuts(&[60])), "stale"),
        ((&partition, &a, cuts(&[300])), "unsplittable"),
        ((&wide, &a, too_many), "unsplittable"),
        ((&wide, &a, cuts(&[7])), "invalid"),
    ] {
        let found = match log.carry_out_splits(&split_plan([(&first, &a, cuts(&[50])), bad])) {
            Err(Error::StalePlan { .. }) => "stale",
            Err(Error::Unsplittable { .. }) => "unsplittable",
            Err(Error::InvalidStep(_)) => "invalid",
            other => panic!("{other:?}"),
        };
        assert_eq!(found, expected);
        assert_eq!(log.view().next(), end);
    }
}

#[test]
fn hot_partition_does_not_block_the_other_splits() {
    let (mut log, bundles) = log_with_a_partition();
    log.carry_out_splits(&plan_for_hot(&bundles, 2)).unwrap();
    assert_eq!(log.view().deleted().count(), 3);
}

#[test]
fn reason_names_a_missing_count_of_topics() {
    let plan = plan_for_hot(&[bundle(0, 100)], 0);
    let reason = plan.whole[&bundle(0, 100)].to_string();
    assert!(reason.contains("no count of topics"), "{reason}");
}
