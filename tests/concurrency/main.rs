//! Tests the log in files, pending results and receiver queues with thread schedules that a checker
//! chooses: at random, and by priorities that change a few times (PCT). The second way finds faults
//! that need few but exact switches.
//!
//! This is a program of its own, because it needs the library built with `--cfg shuttle`:
//! `scripts/verify shuttle`. A failure prints its schedule; `shuttle::replay` runs it again.
//! `SCHEDULES=n` tries n schedules of each kind.
#![cfg(shuttle)]
#![cfg(test)]

mod channel;
mod receive;

use deedbook::clock::ManualClock;
use deedbook::ids::Position;
use deedbook::log::file::{Durability, FileLog, FileLogBuilder};
use deedbook::log::{AppendError, AppendResult, Refusal};
use deedbook::pending;
use deedbook::storage::MemoryStorage;
use deedbook_test_support::fixtures as support;
use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, Runner, thread};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use support::files;

/// How many schedules of each kind to try.
const SCHEDULES: usize = 2_000;
/// How many changes of priority a PCT schedule has.
const DEPTH: usize = 3;
/// The stack size under shuttle, an eighth of a real thread's. Shuttle's default is too small for
/// the unoptimised decoder.
const STACK_BYTES: usize = 256 << 10;
/// How many entries each thread appends.
const COUNT: u64 = 2;
/// A segment size large enough that no second segment is made, because its syncs would count, too.
const SEGMENT_BYTES: u64 = 16 << 10;

/// Runs a test with many schedules. Each run must end, with no thread left waiting.
fn explore(test: fn()) {
    explore_with(test, SCHEDULES);
}

/// Runs a test under `default_schedules` schedules of each kind, unless the environment variable
/// `SCHEDULES` gives another number.
fn explore_with(test: fn(), default_schedules: usize) {
    let wanted = std::env::var("SCHEDULES").ok();
    let count = wanted.and_then(|count| count.parse().ok());
    let count = count.unwrap_or(default_schedules);
    let mut config = Config::new();
    config.stack_size = STACK_BYTES;
    Runner::new(RandomScheduler::new(count), config.clone()).run(test);
    Runner::new(PctScheduler::new(DEPTH, count), config).run(test);
}

/// A log with its own threads.
fn builder(storage: &MemoryStorage) -> FileLogBuilder {
    FileLogBuilder::on(Arc::new(storage.clone()))
        .segment_bytes(SEGMENT_BYTES)
        .clock(Arc::new(ManualClock::default()))
        .new_log(files::LOG)
}

fn open(storage: &MemoryStorage) -> FileLog {
    builder(storage).open().unwrap()
}

/// Appends some entries one after another, and waits for each.
fn append_all(log: &FileLog, session: u64) -> Vec<AppendResult> {
    let append = |counter| files::append(log, &files::entry(session, counter)).wait();
    (1..=COUNT)
        .map(|counter| append(counter).unwrap())
        .collect()
}

/// Threads that append, each in its own session.
fn appenders(log: &FileLog, count: u64) -> Vec<thread::JoinHandle<Vec<AppendResult>>> {
    let appender = |session| {
        let log = log.clone();
        thread::spawn(move || append_all(&log, session))
    };
    (1..=count).map(appender).collect()
}

/// The positions of the accepted entries.
fn positions(results: &[AppendResult]) -> Vec<Position> {
    let taken = results.iter().flatten();
    taken.map(|appended| appended.position).collect()
}

/// The positions of the entries in a log that is opened after a crash of the machine.
fn positions_after_crash(storage: &MemoryStorage) -> BTreeSet<Position> {
    let log = files::open(&storage.crash(|_| false)).unwrap();
    let payloads = files::read_all(&log, Position::ZERO).unwrap();
    payloads.into_iter().map(|(position, _)| position).collect()
}

/// Whether an append was refused because an earlier write or sync had failed.
fn is_poisoned(result: &AppendResult) -> bool {
    matches!(result, Err(AppendError::Refused(Refusal::Poisoned { .. })))
}

#[test]
fn pending_wakes_every_clone() {
    explore(|| {
        let (completer, pending) = pending::channel();
        let waiters: Vec<_> = (0..3)
            .map(|_| {
                let pending = pending.clone();
                thread::spawn(move || pending.wait())
            })
            .collect();
        completer.complete(7);
        for waiter in waiters {
            assert_eq!(waiter.join().unwrap(), Ok(7));
        }
    });
}

#[test]
fn concurrent_appends_are_answered_in_log_order() {
    explore(|| {
        let storage = MemoryStorage::new();
        let small = builder(&storage).segment_bytes(files::SEGMENT_BYTES);
        let log = small.open().unwrap();
        let mut all = Vec::new();
        for appender in appenders(&log, 3) {
            let own = positions(&appender.join().unwrap());
            assert!(own.is_sorted(), "one thread's appends keep their order");
            all.extend(own);
        }
        all.sort();
        let expected: Vec<_> = (2..).map(Position::new).take(3 * COUNT as usize).collect();
        assert_eq!(all, expected, "positions are distinct and consecutive");
        assert!(
            all.iter()
                .all(|position| positions_after_crash(&storage).contains(position))
        );
    });
}

/// Only waiting threads can write here, so each of them must become the driver.
#[test]
fn each_waiting_thread_becomes_the_driver() {
    explore(|| {
        let log = builder(&MemoryStorage::new())
            .without_threads()
            .open()
            .unwrap();
        for appender in appenders(&log, 3) {
            let own = appender.join().unwrap();
            assert_eq!(positions(&own).len() as u64, COUNT);
        }
    });
}

/// One thread waits for an append, and others wait for the same one.
#[test]
fn any_waiter_of_an_append_may_drive() {
    explore(|| {
        let log = builder(&MemoryStorage::new())
            .without_threads()
            .open()
            .unwrap();
        let pending = files::append(&log, &files::entry(2, 1));
        let waiters: Vec<_> = (0..2)
            .map(|_| {
                let pending = pending.clone();
                thread::spawn(move || pending.wait())
            })
            .collect();
        let other = append_all(&log, 3);
        assert_eq!(positions(&other).len() as u64, COUNT);
        for waiter in waiters {
            assert!(waiter.join().unwrap().unwrap().is_ok());
        }
    });
}

#[test]
fn unawaited_appends_are_written() {
    explore(|| {
        let log = open(&MemoryStorage::new());
        let end = log.end();
        let unasked = files::append(&log, &files::entry(2, 1));
        let waiters = appenders(&log, 1);
        while log.end() < Position::new(end.get() + 1 + COUNT) {
            thread::yield_now();
        }
        assert!(unasked.wait().unwrap().is_ok());
        // A thread that waits with a limit does not write: it wakes the log's own thread.
        let asked = files::append(&log, &files::entry(2, 2));
        while asked.wait_for(Duration::from_secs(1)).is_none() {}
        for waiter in waiters {
            waiter.join().unwrap();
        }
    });
}

#[test]
fn failed_sync_fails_all_current_and_later_appends() {
    explore(|| {
        let storage = MemoryStorage::new();
        let log = open(&storage);
        let appenders = appenders(&log, 3);
        storage.fail_next_sync();
        let mut taken = Vec::new();
        let mut lost_count = 0;
        for appender in appenders {
            let results = appender.join().unwrap();
            let failed = results.iter().position(Result::is_err);
            let (before, after) = results.split_at(failed.unwrap_or(results.len()));
            taken.extend(positions(before));
            for result in after {
                let doubt = matches!(result, Err(AppendError::Unknown(_)));
                assert!(doubt || is_poisoned(result), "{result:?}");
                lost_count += 1;
            }
        }
        let further = |counter| {
            let appended = files::append(&log, &files::entry(9, counter));
            appended.wait().unwrap()
        };
        // The sync that failed may be that of the next segment, or that of the first of these
        // appends.
        let first = further(1);
        let second = further(2);
        assert!(is_poisoned(&first) || lost_count == 0, "{first:?}");
        assert!(
            is_poisoned(&second) || first.is_ok(),
            "{first:?} {second:?}"
        );
        drop(log);
        assert!(
            taken
                .iter()
                .all(|position| positions_after_crash(&storage).contains(position))
        );
    });
}

#[test]
fn closing_answers_all_callers() {
    explore(|| {
        let storage = MemoryStorage::new();
        let log = open(&storage);
        let appenders = appenders(&log, 2);
        let closer = {
            let log = log.clone();
            thread::spawn(move || log.close())
        };
        log.close();
        let mut taken = Vec::new();
        for appender in appenders {
            let results = appender.join().unwrap();
            let closed = Err(Refusal::Closed.into());
            assert!(
                results
                    .iter()
                    .all(|result| result.is_ok() || *result == closed)
            );
            taken.extend(positions(&results));
        }
        closer.join().unwrap();
        assert!(
            taken
                .iter()
                .all(|position| positions_after_crash(&storage).contains(position))
        );
    });
}

#[test]
fn interval_sync_runs_when_due() {
    explore(|| {
        let storage = MemoryStorage::new();
        let clock = ManualClock::default();
        let wait = Duration::from_millis(5);
        let builder = builder(&storage).durability(Durability::Interval(wait));
        let log = builder.clock(Arc::new(clock.clone())).open().unwrap();
        let appenders = appenders(&log, 2);
        // Time passes while they append.
        clock.advance(wait);
        for appender in appenders {
            assert_eq!(positions(&appender.join().unwrap()).len() as u64, COUNT);
        }
        // Appends do not sync. Only the thread that keeps the interval finds out that syncs fail.
        let further = |counter| {
            files::append(&log, &files::entry(9, counter))
                .wait()
                .unwrap()
        };
        let mut counter = 1;
        while !is_poisoned(&further(counter)) {
            storage.fail_next_sync();
            clock.advance(wait);
            thread::yield_now();
            counter += 1;
        }
    });
}
