//! Batched appends.

use crate::support::files::{self, LOG, entry};
use deedbook::clock::ManualClock;
use deedbook::ids::{Position, SessionToken};
use deedbook::log::file::PENDING_APPENDS_MAX;
use deedbook::log::{
    Append, AppendError, AppendRefused, EventLog, Guard, Member, MemberLog, MemoryLog, Payload,
};
use deedbook::storage::MemoryStorage;
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::Arc;

/// Returns an append of the entry with this counter. Every seventh has a guard that does not hold.
fn append(counter: u64) -> Append {
    let guard = match counter % 7 {
        6 => Guard::Session(SessionToken::new(9)),
        _ => Guard::None,
    };
    Append {
        entry: entry(9, counter),
        guard,
    }
}

proptest! {
    /// Batches and single appends share groups, repeat entries, and reach over several segments.
    #[test]
    fn batch_results_equal_those_of_single_appends(
        batches in vec((vec(0..150_u64, 0..60), 0..150_u64), 1..4),
    ) {
        let log = files::open(&MemoryStorage::new()).unwrap();
        let model = MemoryLog::new(LOG, Arc::new(ManualClock::default()));
        drop(model.append_member(Member::Opened));
        let mut waiting = Vec::new();
        for (counters, single) in &batches {
            let batch = log.append_batch(counters.iter().copied().map(append).collect());
            waiting.push((batch, log.append(append(*single))));
        }
        let alone = |counter: &u64| model.append(append(*counter)).wait().unwrap();
        for ((counters, single), (batch, answer)) in batches.iter().zip(waiting) {
            let expected: Vec<_> = counters.iter().map(alone).collect();
            let results = batch.wait().unwrap();
            prop_assert_eq!(results.is_ok(), expected.iter().all(Result::is_ok));
            prop_assert_eq!(results.iter().collect::<Vec<_>>(), expected);
            prop_assert_eq!(answer.wait().unwrap(), alone(single));
        }
        let all = |log| files::read_all(log, Position::ZERO);
        prop_assert_eq!(all(&log), all(&model));
    }
}

#[test]
fn batch_results_are_accurate_after_any_disk_failure() {
    let mut mixed = 0;
    for operation in 1..60 {
        let storage = MemoryStorage::new();
        let log = files::open(&storage).unwrap();
        storage.fail_at(storage.operation_count() + operation);
        let counters = (0..100).map(|index| index * 7);
        let results = log
            .append_batch(counters.clone().map(append).collect())
            .wait()
            .unwrap();
        assert_eq!(results.iter().count(), 100);
        mixed += usize::from(!results.is_ok() && results.iter().any(|result| result.is_ok()));
        let reopened = files::open(&storage.crash(|_| false)).unwrap();
        let stored = files::read_all(&reopened, Position::ZERO).unwrap();
        for (counter, result) in counters.zip(results.iter()) {
            let payload = Payload::Entry(entry(9, counter));
            let found = stored
                .iter()
                .find(|(_, other)| *other == payload)
                .map(|(at, _)| *at);
            if !matches!(result, Err(AppendError::Unknown(_))) {
                let reported = result.ok().map(|appended| appended.position);
                assert_eq!(found, reported, "operation {operation}, entry {counter}");
            }
        }
    }
    assert!(mixed > 0, "no failure occurred in the middle of the batch");
}

#[test]
fn batch_over_the_queue_limit_is_refused_entirely() {
    let log = files::open(&MemoryStorage::new()).unwrap();
    let max = PENDING_APPENDS_MAX;
    let results = log
        .append_batch(vec![append(1); max + 1])
        .get()
        .unwrap()
        .unwrap();
    assert!(
        results
            .iter()
            .eq(vec![Err(AppendRefused::Busy { max }.into()); max + 1])
    );
    assert!(!log.drive(), "nothing waits");
    assert!(
        log.append_batch(vec![append(1); max])
            .wait()
            .unwrap()
            .is_ok()
    );
}
