//! A follower says when it has caught up, and when it has lost its store.

use crate::support::namespace;
use deedbook::log::file::FileLog;
use deedbook::{Cuts, Follower, KeyRange, OwnershipLog};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn ready_follower_has_the_snapshot_and_the_entries_after_it() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = OwnershipLog::open(directory.path()).unwrap();
    let rows_when_ready = || {
        let read_only = FileLog::open_read_only(directory.path()).unwrap();
        let follower = Follower::follow(Arc::new(read_only)).unwrap();
        assert!(follower.wait_ready(TIMEOUT));
        assert!(follower.wait_ready(Duration::ZERO), "it stays ready");
        follower.read(|view| view.row_count())
    };
    assert_eq!(rows_when_ready(), 0);

    log.ensure_namespace(&namespace("t/a"), Cuts::even(KeyRange::FULL, 1_000))
        .unwrap();
    log.compact().unwrap();
    log.ensure_namespace(&namespace("t/b"), None).unwrap();
    assert_eq!(rows_when_ready(), 1_001);
}

#[test]
fn follower_of_a_closed_log_is_not_connected() {
    let directory = tempfile::tempdir().unwrap();
    let log = Arc::new(FileLog::open(directory.path()).unwrap());
    let follower = Follower::follow(log.clone()).unwrap();
    assert!(follower.wait_ready(TIMEOUT));
    assert!(follower.is_connected());

    let never = follower.refresh(log.end());
    log.close();
    assert!(never.wait().is_err());
    assert!(!follower.is_connected());
    assert!(follower.error().is_some());
}

// Windows may refuse to replace a file that is open.
#[cfg(unix)]
#[test]
fn follower_stops_when_another_log_replaces_its_own() {
    use deedbook::log::ReadError;
    use deedbook::table::Error;

    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let end = OwnershipLog::open(old.path()).unwrap().view().next();
    OwnershipLog::open(new.path()).unwrap();
    let read_only = FileLog::open_read_only(old.path()).unwrap();
    let follower = Follower::follow(Arc::new(read_only)).unwrap();
    assert!(follower.wait_ready(TIMEOUT));

    let segment = "00000000000000000001.log";
    std::fs::rename(new.path().join(segment), old.path().join(segment)).unwrap();
    assert!(!follower.wait_for(end, TIMEOUT));
    assert!(!follower.is_connected());
    let error = follower.error();
    assert!(
        matches!(error, Some(Error::Log(ReadError::WrongLog { .. }))),
        "{error:?}"
    );
}
