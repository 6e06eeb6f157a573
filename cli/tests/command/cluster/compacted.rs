//! The status of a log in files whose membership records were trimmed. An unknown leader or broker
//! must not be reported as missing.

use super::{Day, LOWER, TWO, afternoon, cluster, release, text};
use deedbook::clock::UnixTime;
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::{Epoch, Holder};
use deedbook::log::Member;
use deedbook::log::file::inspect;
use deedbook::state::Body;
use deedbook::storage::FsStorage;
use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// Trims all records so far, so that the history starts with a heartbeat of `author` at 15:00.
fn trim(day: &mut Day, author: &Holder, epoch: Epoch) {
    trim_until(day, author, epoch, 3600);
}

/// Trims all records so far, so that the history starts with a heartbeat of `author`, `start`
/// seconds after 14:00.
fn trim_until(day: &mut Day, author: &Holder, epoch: Epoch, start: u64) {
    for after in [1800, start] {
        day.write(after, author, None, Body::Changes(Vec::new()));
        let log = Arc::new(day.log.clone());
        Attempt::new(log, epoch, End::CaughtUp, Config::default())
            .run()
            .unwrap();
    }
}

fn problems(day: &Day) -> Vec<String> {
    let status = cluster(&day.dir(), &[], 1);
    let problems = status["problems"].as_array().unwrap().iter();
    problems
        .map(|one| one["rule"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn trimmed_election_is_no_problem_and_departed_broker_is_not_listed() {
    let (mut day, _, b, epoch) = afternoon();
    let gone = day.join("gone:1");
    day.write(400, &gone, None, Body::Changes(Vec::new()));
    day.member(Member::Left {
        session: gone.session,
    });
    trim(&mut day, &b, epoch);
    let shown = text(&day.dir(), &[], 0);
    assert!(shown.starts_with("All is well: 1 known broker"), "{shown}");
    assert!(shown.contains("does not name the leader"), "{shown}");
    assert!(
        shown.contains("history starts at 2025-06-01 15:00:00"),
        "{shown}"
    );
    assert!(!shown.contains("gone:1"), "{shown}");

    // The idle leader can still take the bundles, although no record names it.
    day.member(Member::Draining { session: b.session });
    cluster(&day.dir(), &[], 0);
    day.member(Member::Left { session: b.session });
    assert_eq!(problems(&day), ["dead_broker"]);
}

#[test]
fn retained_records_about_trimmed_sessions_count() {
    let (mut day, a, b, epoch) = afternoon();
    trim(&mut day, &b, epoch);
    day.member(Member::Resigned { epoch });
    assert_eq!(problems(&day), ["no_leader"]);
    day.member(Member::Elected { session: a.session });
    assert_eq!(cluster(&day.dir(), &[], 0)["leader"], "a:1");
    day.member(Member::Left { session: a.session });
    day.join("b:1");
    assert_eq!(problems(&day), ["no_leader", "restarted"]);
}

#[test]
fn bundle_in_flight_since_before_the_history_is_a_problem() {
    let (mut day, _, b, epoch) = afternoon();
    release(&mut day, &b);
    trim(&mut day, &b, epoch);
    let shown = text(&day.dir(), &[], 1);
    assert!(shown.contains("has been in flight for at least"), "{shown}");
}

#[test]
fn who_answers_between_the_snapshot_and_the_first_retained_entry() {
    let (mut day, _, b, epoch) = afternoon();
    let tomorrow = UnixTime::now().seconds() + 86_400;
    trim_until(&mut day, &b, epoch, tomorrow - TWO);
    let found = cluster(&day.dir(), &["who", LOWER, "--at", "0s"], 0);
    assert_eq!(found["bundles"][0]["broker"], "b:1");
}

#[test]
fn who_is_not_misled_by_a_snapshot_that_an_archive_has_backdated() {
    let (mut day, _, b, epoch) = afternoon();
    trim(&mut day, &b, epoch);
    let dir = day.dir();
    let stat = inspect::stat(&FsStorage::existing(&dir).unwrap()).unwrap();
    let oldest = File::options().write(true).open(&stat.snapshots[0].path);
    let two = UNIX_EPOCH + Duration::from_secs(TWO);
    oldest.unwrap().set_modified(two).unwrap();

    // The owner was `a:1` then, which the snapshot cannot show.
    let error = text(&dir, &["who", LOWER, "--at", "2025-06-01 14:03"], 2);
    assert!(error.contains("starts at 2025-06-01 15:00:00"), "{error}");
}
