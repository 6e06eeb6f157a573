//! The log in files.

use super::work::{Work, one_by_one, subject, threads};
use crate::compare::corpus::unguarded;
use crate::compare::{Setting, Stopwatch, Subject, Unit};
use deedbook::log::file::{Durability, FileLog, inspect};
use deedbook::log::{AppendResult, EventLog};
use deedbook::pending::Pending;
use deedbook::state::Entry;
use deedbook::storage::FsStorage;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

pub(super) fn one_at_a_time(
    name: &'static str,
    setting: &Setting,
    work: &Work,
    durability: Durability,
) -> Subject {
    subject(name, setting, work, move |setting, work| {
        let dir = setting.scratch();
        let log = open(dir.path(), setting, durability);
        one_by_one(work.first(), |entry| wait(append(&log, entry)))
    })
}

pub(super) fn many_threads(name: &'static str, setting: &Setting, work: &Work) -> Subject {
    subject(name, setting, work, |setting, work| {
        let dir = setting.scratch();
        let log = open(dir.path(), setting, Durability::Always);
        threads(&work.entries, |_, entry| wait(append(&log, entry)))
    })
}

pub(super) fn in_flight(
    name: &'static str,
    setting: &Setting,
    work: &Work,
    window: usize,
) -> Subject {
    subject(name, setting, work, move |setting, work| {
        let dir = setting.scratch();
        let log = open(dir.path(), setting, Durability::Always);
        let mut in_flight_appends = VecDeque::with_capacity(window);
        let watch = Stopwatch::start();
        for entry in work.first() {
            if in_flight_appends.len() == window {
                wait(in_flight_appends.pop_front().unwrap());
                // Each result makes space for the next append.
                while in_flight_appends
                    .front()
                    .is_some_and(|pending: &Pending<_>| pending.get().is_some())
                {
                    in_flight_appends.pop_front();
                }
            }
            in_flight_appends.push_back(append(&log, entry));
        }
        in_flight_appends.into_iter().for_each(wait);
        vec![watch.rate("rate", work.count())]
    })
}

pub(super) fn batches(name: &'static str, setting: &Setting, work: &Work, size: usize) -> Subject {
    subject(name, setting, work, move |setting, work| {
        let dir = setting.scratch();
        let log = open(dir.path(), setting, Durability::Always);
        let watch = Stopwatch::start();
        in_batches(&log, work, size);
        vec![watch.rate("rate", work.count())]
    })
}

/// Measures batched appends while the segments of a new log grow. Unlike [`batches`], it also times
/// the opening of the log.
pub(super) fn growing(name: &'static str, setting: &Setting, work: &Work, size: usize) -> Subject {
    subject(name, setting, work, move |setting, work| {
        let dir = setting.scratch();
        let watch = Stopwatch::start();
        let log = FileLog::open(dir.path()).unwrap();
        in_batches(&log, work, size);
        vec![watch.rate("rate", work.count())]
    })
}

/// Appends without a sync. Single appends are not waited for, batches are.
pub(super) fn unsynced(name: &'static str, setting: &Setting, work: &Work, size: usize) -> Subject {
    subject(name, setting, work, move |setting, work| {
        let dir = setting.scratch();
        let log = open(dir.path(), setting, Durability::Never);
        let watch = Stopwatch::start();
        if size == 1 {
            let mut in_flight_appends = VecDeque::new();
            for entry in work.first() {
                in_flight_appends.push_back(append(&log, entry));
                if in_flight_appends.len() > IN_FLIGHT_MAX {
                    wait(in_flight_appends.pop_front().unwrap());
                }
            }
            in_flight_appends.into_iter().for_each(wait);
        } else {
            in_batches(&log, work, size);
        }
        // As for the others, the time ends before the log is closed, which syncs.
        let rate = watch.rate("rate", work.count());
        drop(log);
        let bytes = used_bytes(dir.path()) as f64 / work.count() as f64;
        vec![rate, ("bytes a record", Unit::Bytes, bytes)]
    })
}

/// The most appends in flight if single results are not awaited.
const IN_FLIGHT_MAX: usize = 4096;

/// Opens a log whose segments have their full size from the start, as those of an older log do.
pub(in crate::compare) fn open(dir: &Path, setting: &Setting, durability: Durability) -> FileLog {
    let builder = FileLog::builder(dir).durability(durability);
    let segment_bytes = setting.count(64 << 20, 1 << 20);
    let log = builder.segment_bytes(segment_bytes as u64).open().unwrap();
    // Opening ends with the spare segment, which is written in the background.
    while !dir.join("spare.ready").exists() {
        std::thread::park_timeout(std::time::Duration::from_millis(1));
    }
    log
}

fn append(log: &FileLog, entry: &Arc<Entry>) -> Pending<AppendResult> {
    log.append(unguarded(entry))
}

fn in_batches(log: &FileLog, work: &Work, size: usize) {
    for batch in work.first().chunks(size) {
        let results = log.append_batch(batch.iter().map(unguarded).collect());
        assert!(results.wait().unwrap().is_ok());
    }
}

fn wait(pending: Pending<AppendResult>) {
    pending.wait().unwrap().unwrap();
}

fn used_bytes(dir: &Path) -> u64 {
    let storage = FsStorage::existing(dir).unwrap();
    let report = inspect::verify(&storage).unwrap();
    report
        .segments
        .iter()
        .map(|segment| segment.used_bytes)
        .sum()
}
