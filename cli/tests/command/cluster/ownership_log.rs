//! The status of a log that a program without brokers writes.

use super::{LOWER, UPPER, afternoon, cluster, text};
use deedbook::log::file::FileLog;
use deedbook::log::{Member, MemberLog};
use deedbook::{Cuts, OwnershipLog};

#[track_caller]
fn assert_points_to_log_command(dir: &str) {
    let status = text(dir, &[], 0);
    assert!(status.contains("`deedbook log stat "), "{status}");
    assert!(
        !status.contains("Wait") && !status.contains("dead"),
        "{status}"
    );
    assert_eq!(
        cluster(dir, &["who", LOWER], 0)["bundles"][0]["dead"],
        false
    );
}

#[test]
fn ownership_log_is_healthy_until_a_broker_joins_without_a_leader() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path().to_str().unwrap();
    // With the default size, these few records would never be trimmed.
    let open =
        || OwnershipLog::with_builder(FileLog::builder(dir).first_segment_bytes(256)).unwrap();
    let mut log = open();
    let bundles = log
        .ensure_namespace(&"t/n".parse().unwrap(), Cuts::bundles(2))
        .unwrap();
    log.assign(&bundles[0], &"red".parse().unwrap()).unwrap();
    for owner in ["blue", "red", "blue", "red"] {
        assert_points_to_log_command(dir);
        drop(log);
        log = open();
        assert_points_to_log_command(dir);
        log.transfer(&bundles[0], &owner.parse().unwrap()).unwrap();
        log.compact().unwrap();
    }
    drop(log);
    assert!(text(dir, &[], 1).contains("`deedbook log stat "));

    let log = FileLog::open(dir).unwrap();
    let broker = "red".parse().unwrap();
    log.append_member(Member::Joined { broker })
        .wait()
        .unwrap()
        .unwrap();
    assert_eq!(cluster(dir, &[], 1)["problems"][0]["rule"], "no_leader");
}

#[test]
fn ownership_log_is_recognised_after_brokers_have_stopped() {
    let (day, a, ..) = afternoon();
    let dir = day.dir();
    drop(day.log);
    let mut log = OwnershipLog::open(&dir).unwrap();
    log.transfer(&UPPER.parse().unwrap(), &a.broker).unwrap();
    assert_points_to_log_command(&dir);
}
