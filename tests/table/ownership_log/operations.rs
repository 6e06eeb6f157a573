//! Whole operations, batches and conditional steps. `model` covers them in random histories.

use super::{TIMEOUT, owned_log};
use crate::support::*;
use deedbook::log::file::PENDING_APPENDS_MAX;
use deedbook::ownership_log::{Error, Step};
use deedbook::state::PARTS_MAX;
use deedbook::{BundleId, Channel, Cluster, Cuts, NextState, OwnershipLog, Partitions};
use deedbook_test_support::until;
use std::fs;

/// A log in memory with one bundle, which `red` owns.
fn log_with_owner() -> (OwnershipLog, BundleId) {
    let mut log = OwnershipLog::memory();
    let mut bundles = log.ensure_namespace(&namespace("t/n"), None).unwrap();
    log.assign(&bundles[0], &broker("red")).unwrap();
    (log, bundles.remove(0))
}

#[test]
fn late_step_of_a_transfer_is_rejected_after_a_compaction() {
    let [red, blue] = ["red", "blue"].map(broker);
    let (mut log, bundle) = log_with_owner();
    let release = NextState::Releasing { to: Some(&blue) };
    log.append(&red, &bundle, release).unwrap().unwrap();
    let version = log.view().get(&bundle).unwrap().version;
    log.force(&bundle, NextState::Free).unwrap().unwrap();
    log.compact().unwrap();
    log.rebuild().unwrap();

    let late = Step::new(&red, &bundle, NextState::Assigning { to: &blue });
    let invalid = log
        .append_step(late.based_on(version))
        .unwrap()
        .unwrap_err();
    assert_eq!(invalid.rejection.name(), "stale_version");
    assert_eq!(invalid.found, Some(free()));
    // Without the version, the same step is a new assignment.
    log.append_step(late).unwrap().unwrap();
}

#[test]
fn rejections_name_the_broker_that_was_expected_at_that_step() {
    let [red, blue, green] = ["red", "blue", "green"].map(broker);
    let (mut log, bundle) = log_with_owner();
    let refusal = log.assign(&bundle, &blue).unwrap_err().to_string();
    assert!(refusal.contains("owned by red"), "{refusal}");

    let steps = [
        (&red, NextState::Releasing { to: Some(&blue) }, None),
        (&red, NextState::Free, Some("to blue")),
        (&red, NextState::Assigning { to: &green }, Some("to blue")),
        (
            &blue,
            NextState::Assigning { to: &blue },
            Some("only by red"),
        ),
        (&red, NextState::Assigning { to: &blue }, None),
        (&green, NextState::Owned, Some("only by blue")),
        (&blue, NextState::Owned, None),
    ];
    let batch = steps.map(|(author, next, _)| Step::new(author, &bundle, next));
    let verdicts = log.append_batch(batch).unwrap();
    assert_eq!(verdicts.len(), steps.len());
    for (verdict, (.., expected)) in verdicts.into_iter().zip(steps) {
        let Some(expected) = expected else {
            verdict.unwrap();
            continue;
        };
        let message = verdict.unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
        assert!(!message.contains("namespace"), "{message}");
    }
}

#[test]
fn assign_takes_what_brokers_left_but_makes_no_offer() {
    let directory = tempfile::tempdir().unwrap();
    let [red, blue] = ["red", "blue"].map(broker);
    let orders = namespace("t/n");
    let cluster = Cluster::file(directory.path()).unwrap();
    let channel = Channel::join(cluster, red.clone()).start().unwrap();
    assert!(channel.wait_ready(TIMEOUT));
    channel
        .ensure_namespace(&orders, None)
        .wait_result()
        .unwrap();
    channel
        .locate_key(&orders, 0, TIMEOUT)
        .wait_result()
        .unwrap();
    until("the log allows offers", || {
        channel.status().rules_version >= 2
    });
    channel.close(TIMEOUT).wait().unwrap();
    drop(channel);

    let mut log = OwnershipLog::open(directory.path()).unwrap();
    assert_eq!(log.view().in_flight().count(), 1);
    let bundle = &bundle(0, u32::MAX);
    log.assign(bundle, &red).unwrap();
    let end = log.view().next();
    assert!(matches!(
        log.assign(bundle, &blue),
        Err(Error::InvalidStep(_))
    ));
    assert_eq!(log.view().next(), end);

    let offer = NextState::Assigning { to: &blue };
    log.append(&blue, bundle, offer).unwrap().unwrap();
    assert_eq!(log.view().offer(bundle).unwrap().destination(), Some(&blue));
    assert_eq!(log.view().owner(bundle), Some(&red));
}

#[test]
fn impossible_split_writes_nothing() {
    let mut log = OwnershipLog::memory();
    let bundles = log
        .ensure_namespace(&namespace("t/n"), Some(cuts(&[2])))
        .unwrap();
    let fixed = Partitions::new("t/jobs", 1).unwrap();
    let partitions = log.ensure_namespace(fixed.namespace(), None).unwrap();
    for bundle in bundles.iter().chain(&partitions) {
        log.assign(bundle, &broker("red")).unwrap();
    }
    let end = log.view().next();
    for (bundle, parts) in [
        (&bundles[0], 3),
        (&bundles[1], 0),
        (&bundles[1], 1),
        (&bundles[1], u32::MAX / 2),
        (&partitions[0], 2),
    ] {
        let error = log.split(bundle, parts).unwrap_err();
        assert!(matches!(error, Error::Unsplittable { .. }), "{error}");
    }
    assert_eq!(log.view().next(), end);
    assert_eq!(
        log.split(&bundles[0], 2).unwrap(),
        [bundle(0, 1), bundle(1, 2)]
    );
}

#[test]
fn batch_with_a_step_that_cannot_be_stored_writes_nothing() {
    let [red, reserved] = ["red", "deedbook-signals:suspended"].map(broker);
    let (mut log, bundle) = log_with_owner();
    let at = &Cuts::bundles(PARTS_MAX as u32 + 1).unwrap();
    let end = log.view().next();
    for bad in [
        NextState::Splitting { at },
        NextState::Assigning { to: &reserved },
    ] {
        let steps = [NextState::Releasing { to: None }, bad, NextState::Free];
        log.append_batch(steps.map(|next| Step::new(&red, &bundle, next)))
            .unwrap_err();
        log.rebuild().unwrap();
        assert_eq!(log.view().next(), end);
    }
}

#[test]
fn batch_may_exceed_a_segment_and_the_queue_of_the_log() {
    let red = broker("red");
    let (mut log, bundle) = log_with_owner();
    let cycle = [
        NextState::Releasing { to: None },
        NextState::Free,
        NextState::Assigning { to: &red },
        NextState::Owned,
    ];
    let count = PENDING_APPENDS_MAX + 2;
    let steps = cycle.into_iter().cycle().take(count);
    let verdicts = log.append_batch(steps.map(|next| Step::new(&red, &bundle, next)));
    assert_eq!(verdicts.unwrap().iter().flatten().count(), count);
    log.rebuild().unwrap();
    assert_eq!(log.view().get(&bundle).unwrap().record, free());
}

#[test]
fn torn_write_of_an_operation_leaves_none_of_its_steps() {
    let operations: [fn(&mut OwnershipLog, &[BundleId]); 4] = [
        |log, bundles| log.assign(&bundles[1], &broker("b")).unwrap(),
        |log, bundles| log.transfer(&bundles[0], &broker("b")).unwrap(),
        |log, bundles| log.unload(&bundles[0]).unwrap(),
        |log, bundles| _ = log.split(&bundles[0], 2).unwrap(),
    ];
    for operation in operations {
        let directory = tempfile::tempdir().unwrap();
        let (mut log, bundles) = owned_log(directory.path(), 2);
        log.unload(&bundles[1]).unwrap();
        let before = log.view().digest();
        operation(&mut log, &bundles);
        drop(log);
        super::tear_last_write(directory.path());
        let log = OwnershipLog::open(directory.path()).unwrap();
        assert_eq!(log.view().digest(), before);
    }
}

#[cfg(unix)]
#[test]
fn failed_write_changes_no_row_and_calls_no_listener() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 1);
    log.listen(|change| panic!("{change:?} is not durable"));
    drop(directory);
    for _ in 0..2 {
        let error = log.transfer(&bundles[0], &broker("b")).unwrap_err();
        assert!(matches!(error, Error::Append(_)), "{error}");
        assert_eq!(log.view().owner(&bundles[0]), Some(&broker("a")));
    }
}

#[test]
fn rebuild_reads_the_snapshot_and_keeps_the_view_if_that_is_damaged() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 1);
    log.compact().unwrap();
    for file in fs::read_dir(directory.path()).unwrap() {
        let file = file.unwrap();
        if file.file_name().to_string_lossy().contains(".snap") {
            fs::write(file.path(), "damaged").unwrap();
        }
    }
    assert!(matches!(log.rebuild(), Err(Error::Read(_))));
    assert_eq!(log.view().owner(&bundles[0]), Some(&broker("a")));
}

#[test]
fn restarted_owner_finishes_its_release_with_one_verdict_for_each_step() {
    let directory = tempfile::tempdir().unwrap();
    let a = broker("a");
    let (mut log, bundles) = owned_log(directory.path(), 1);
    let bundle = &bundles[0];
    let stale = log.view().get(bundle).unwrap().version;
    log.append(&a, bundle, NextState::Releasing { to: None })
        .unwrap()
        .unwrap();
    let current = log.view().get(bundle).unwrap().version;
    drop(log);
    super::restart_a(directory.path());

    let mut log = OwnershipLog::open(directory.path()).unwrap();
    let step = Step::new(&a, bundle, NextState::Free);
    let verdicts = log.append_batch([stale, current].map(|version| step.based_on(version)));
    let [Err(_), Ok(changes)] = &verdicts.as_ref().unwrap()[..] else {
        panic!("{verdicts:?}");
    };
    assert_eq!(changes[0].after.as_ref().unwrap().record, free());
}

#[test]
fn threads_share_a_log_whose_listener_is_not_sync() {
    let (mut log, bundle) = log_with_owner();
    let count = std::cell::Cell::new(0);
    log.listen(move |_| count.set(count.get() + 1));
    let owner = std::thread::scope(|scope| scope.spawn(|| log.view().owner(&bundle)).join());
    assert_eq!(owner.unwrap(), Some(&broker("red")));
}

#[test]
fn second_open_points_to_the_follower() {
    let directory = tempfile::tempdir().unwrap();
    let _first = OwnershipLog::open(directory.path()).unwrap();
    let error = OwnershipLog::open(directory.path()).unwrap_err();
    assert!(
        error.to_string().ends_with("read-only with a `Follower`"),
        "{error}"
    );
}
