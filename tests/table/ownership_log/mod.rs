//! The log, the compactor and the table view, used without brokers.

mod balancing_loop;
mod batches;
mod departed;
#[path = "../../../examples/table_view.rs"]
mod example;
mod model;
mod operations;
mod planned_splits;
mod settings;

use crate::support::*;
use deedbook::log::file::FileLog;
use deedbook::log::{Append, EventLog, Guard};
use deedbook::ownership_log::Error;
use deedbook::planner::{Move, Plan, Traffic, Unload};
use deedbook::state::Body;
use deedbook::{
    BundleId, Channel, Cluster, Cuts, KeyRange, NextState, OwnershipLog, ServiceUnitState,
};
use deedbook_test_support::child_test;
use std::env;
use std::fs;
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const RUN_EXAMPLE: &str = "DEEDBOOK_RUN_TABLE_VIEW";
const TIMEOUT: Duration = Duration::from_secs(120);

/// A log in which `a` owns all bundles.
fn owned_log(directory: &Path, count: u32) -> (OwnershipLog, Vec<BundleId>) {
    let a = broker("a");
    let mut log = OwnershipLog::open(directory).unwrap();
    let cuts = Cuts::even(KeyRange::FULL, count);
    let bundles = log.ensure_namespace(&namespace("t/n"), cuts).unwrap();
    for bundle in &bundles {
        for next in [NextState::Assigning { to: &a }, NextState::Owned] {
            log.append(&a, bundle, next).unwrap().unwrap();
        }
    }
    (log, bundles)
}

fn unloads(steps: &[(&BundleId, &str)]) -> Plan {
    let unloads = steps.iter().map(|&(bundle, from)| Unload {
        bundle: bundle.clone(),
        from: broker(from),
        load: Traffic::default(),
    });
    Plan {
        unloads: unloads.collect(),
        ..Plan::default()
    }
}

fn moves(steps: &[(&BundleId, &str, &str)]) -> Plan {
    let moves = steps.iter().map(|&(bundle, from, to)| Move {
        bundle: bundle.clone(),
        from: broker(from),
        to: broker(to),
        load: Traffic::default(),
        from_score_after: 0.0,
        to_score_after: 0.0,
    });
    Plan {
        moves: moves.collect(),
        ..Plan::default()
    }
}

/// Pretends that the last byte never reached the disk. The rest of the file is preallocated zeroes.
fn tear_last_write(directory: &Path) {
    let segment = directory.join("00000000000000000001.log");
    let mut bytes = fs::read(&segment).unwrap();
    *bytes.iter_mut().rfind(|byte| **byte != 0).unwrap() = 0;
    fs::write(&segment, bytes).unwrap();
}

/// Writes an entry that an `OwnershipLog` cannot, in a new session of a broker.
fn write_in_new_session(directory: &Path, name: &str, epoch: Option<u64>, body: Body) {
    let file = FileLog::open(directory).unwrap();
    let entry = Arc::new(entry(&format!("{name}{}", file.end()), epoch, body));
    let guard = Guard::None;
    file.append(Append { entry, guard })
        .wait()
        .unwrap()
        .unwrap();
}

/// Pretends that `a` restarted, and died before it had reclaimed its bundles.
fn restart_a(directory: &Path) {
    write_in_new_session(directory, "a", None, Body::Changes(Vec::new()));
}

#[test]
fn example_prints_what_the_manual_shows() {
    if env::var_os(RUN_EXAMPLE).is_some() {
        return example::main().unwrap();
    }
    let output = child_test("ownership_log::example_prints_what_the_manual_shows")
        .arg("--quiet")
        .env(RUN_EXAMPLE, "1")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();

    let page = include_str!("../../../docs/table-view.md");
    let (_, run) = page
        .split_once("$ cargo run --example table_view\n")
        .unwrap();
    let (expected, _) = run.split_once("```").unwrap();
    assert!(printed.contains(expected), "{printed}");
}

#[test]
fn plan_with_an_invalid_step_writes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 2);
    let end = log.view().next();
    for to in ["a", "deedbook-signals:suspended"] {
        let plan = moves(&[(&bundles[0], "a", "b"), (&bundles[1], "a", to)]);
        log.carry_out(&plan).unwrap_err();
        assert_eq!(log.view().next(), end);
    }
}

#[test]
fn torn_write_of_a_plan_leaves_every_bundle_with_its_owner() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 2);
    let plan = moves(&[(&bundles[0], "a", "b"), (&bundles[1], "a", "c")]);
    log.carry_out(&plan).unwrap();
    drop(log);

    tear_last_write(directory.path());

    let mut log = OwnershipLog::open(directory.path()).unwrap();
    assert!(log.view().owned_by(&broker("a")).eq(&bundles));
    log.carry_out(&plan).unwrap();
    assert_eq!(log.view().owner(&bundles[0]), Some(&broker("b")));
    assert_eq!(log.view().owner(&bundles[1]), Some(&broker("c")));
}

#[test]
fn panicking_listener_does_not_interrupt_a_plan() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 1);
    log.listen(|_| panic!("the listener fails"));
    let plan = moves(&[(&bundles[0], "a", "b")]);
    panic::catch_unwind(AssertUnwindSafe(|| log.carry_out(&plan))).unwrap_err();
    assert_eq!(log.view().owner(&bundles[0]), Some(&broker("b")));
}

#[test]
fn brokers_and_the_handle_take_turns_on_one_log() {
    let directory = tempfile::tempdir().unwrap();
    let a = broker("a");
    let (mut log, bundles) = owned_log(directory.path(), 2);
    log.compact().unwrap();
    // The broker also finds a handover that is half done.
    log.force(&bundles[1], NextState::Assigning { to: &a })
        .unwrap()
        .unwrap();
    let first_fence = log.view().get(&bundles[0]).unwrap().fence;
    assert!(Cluster::file(directory.path()).is_err());
    drop(log);

    let cluster = Cluster::file(directory.path()).unwrap();
    let channel = Channel::join(cluster, a.clone()).start().unwrap();
    assert!(channel.wait_ready(TIMEOUT));
    for bundle in &bundles {
        let lookup = channel.locate_key(bundle.namespace(), bundle.range().lower(), TIMEOUT);
        lookup.wait_result().unwrap();
        assert!(channel.row(bundle).unwrap().fence > first_fence);
    }
    let refusal = OwnershipLog::open(directory.path()).unwrap_err();
    assert!(refusal.to_string().contains("open for writing elsewhere"));
    drop(channel);

    let mut log = OwnershipLog::open(directory.path()).unwrap();
    log.carry_out(&unloads(&[(&bundles[0], "a")])).unwrap();
    assert!(log.view().owned_by(&a).eq([&bundles[1]]));
}

#[test]
fn suspended_bundle_is_told_from_an_unfinished_one() {
    let directory = tempfile::tempdir().unwrap();
    let (log, bundles) = owned_log(directory.path(), 2);
    drop(log);
    let cluster = Cluster::file(directory.path()).unwrap();
    let channel = Channel::join(cluster, broker("a")).start().unwrap();
    assert!(channel.wait_ready(TIMEOUT));
    channel
        .locate_key(&namespace("t/n"), 0, TIMEOUT)
        .wait_result()
        .unwrap();
    channel.on(&bundles[0]).suspend().wait_result().unwrap();
    drop(channel);

    let mut log = OwnershipLog::open(directory.path()).unwrap();
    log.force(&bundles[1], NextState::Assigning { to: &broker("b") })
        .unwrap()
        .unwrap();
    assert_eq!(log.view().in_flight().count(), 2);
    assert!(log.view().is_suspended(&bundles[0]));
    assert!(!log.view().is_suspended(&bundles[1]));
}

#[test]
fn stale_plan_writes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 2);
    let end = log.view().next();
    for stale in [(&bundles[1], "b"), (&bundles[0], "a"), (&bundle(1, 2), "a")] {
        let result = log.carry_out(&unloads(&[(&bundles[0], "a"), stale]));
        assert!(matches!(result, Err(Error::StalePlan { .. })), "{result:?}");
        assert_eq!(log.view().next(), end);
    }
}

#[test]
fn bundle_of_an_earlier_session_can_be_unloaded() {
    let directory = tempfile::tempdir().unwrap();
    let (log, bundles) = owned_log(directory.path(), 1);
    drop(log);
    restart_a(directory.path());

    let mut log = OwnershipLog::open(directory.path()).unwrap();
    log.carry_out(&unloads(&[(&bundles[0], "a")])).unwrap();
    assert_eq!(log.view().state(&bundles[0]), ServiceUnitState::Free);
}

#[test]
fn existing_namespace_gives_the_children_of_a_split() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 1);
    for next in [NextState::Splitting { at: &cuts(&[9]) }, NextState::Deleted] {
        log.append(&broker("a"), &bundles[0], next)
            .unwrap()
            .unwrap();
    }
    let current = log.ensure_namespace(&namespace("t/n"), None).unwrap();
    assert_eq!(current, [bundle(0, 9), bundle(9, u32::MAX)]);
}

#[test]
fn log_stays_writable_after_compaction_deletes_files() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = OwnershipLog::open(directory.path()).unwrap();
    let first_segment = directory.path().join("00000000000000000001.log");
    assert!(first_segment.exists());
    // Each of these entries is larger than the first segment.
    let at = &Cuts::even(KeyRange::FULL, 60_000).unwrap();
    for _ in 0..6 {
        let verdict = log.append(&broker("a"), &bundle(0, 9), NextState::Splitting { at });
        assert_eq!(verdict.unwrap().unwrap_err().name(), "unknown_namespace");
        log.compact().unwrap();
    }
    assert!(!first_segment.exists());
    drop(log);
    owned_log(directory.path(), 1);
}

#[test]
fn reserved_names_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 1);
    let reserved = broker("deedbook-signals:suspended");
    let end = log.view().next();
    for error in [
        log.ensure_namespace(&namespace("deedbook-signals/x"), None)
            .unwrap_err(),
        log.append(&reserved, &bundles[0], NextState::Owned)
            .unwrap_err(),
        log.force(&bundles[0], NextState::Assigning { to: &reserved })
            .unwrap_err(),
    ] {
        assert!(matches!(error, Error::ReservedName { .. }), "{error}");
    }
    assert_eq!(log.view().next(), end);
}
