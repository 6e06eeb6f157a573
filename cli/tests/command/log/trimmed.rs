//! Every command that reads a log in files, after a trim and while one overtakes it.

use crate::cases::case_count;
use deedbook::compactor::End;
use deedbook::log::file::{Durability, FileLog, inspect};
use deedbook::storage::FsStorage;
use deedbook_test_support::trimmed::{BUNDLE, COMMANDS, History, Move, Operator, Printed};
use std::sync::Arc;
use std::thread;
use tempfile::TempDir;

const FILE_COMMANDS: [&str; 6] = [
    "log at LOG",
    "log at LOG POSITION",
    "log backup LOG NEW",
    "log restore LOG NEW",
    "log repair LOG",
    "export pulsar LOG",
];

/// A log with a few moves in each segment. Like a server, it keeps only its newest snapshot.
fn start() -> (TempDir, History, Operator) {
    let directory = tempfile::tempdir().unwrap();
    let builder = FileLog::builder(directory.path()).durability(Durability::Never);
    let log = builder.segment_bytes(1024).snapshots_kept(1).open();
    let operator = Operator {
        main: |args, out, err| deedbook_cli::run(args, out, err) as u8,
        address: directory.path().to_str().unwrap().to_owned(),
    };
    (directory, History::new(Arc::new(log.unwrap())), operator)
}

fn transfers<const N: usize>(history: &mut History) -> [Move; N] {
    std::array::from_fn(|_| history.transfer())
}

#[test]
fn commands_answer_from_the_retained_history() {
    let (_directory, mut history, operator) = start();
    let [first, last] = operator.assert_retained_history_is_used(&mut history);
    for command in FILE_COMMANDS {
        assert!(
            operator.assert_truthful(command, &first, &last),
            "{command}"
        );
    }
}

/// Nothing can pause a reader of files before it prints, so the trim races with it.
#[test]
fn commands_tell_the_truth_during_a_trim() {
    for _ in 0..case_count(11) {
        let (_directory, mut history, operator) = start();
        for command in COMMANDS.into_iter().chain(FILE_COMMANDS) {
            let [.., earlier, _, last] = transfers::<20>(&mut history);
            thread::scope(|scope| {
                scope.spawn(|| history.compact(End::CaughtUp));
                operator.assert_truthful(command, &earlier, &last);
            });
        }
    }
}

#[test]
fn overtaken_watch_continues_and_says_so() {
    let (_directory, mut history, operator) = start();
    operator.assert_watch_survives_a_trim(&mut history);
}

/// Trims when a command first fills its output buffer, and then makes one more move.
fn overtake([command, verb]: [&str; 2]) -> (Printed, Move) {
    let (_directory, mut history, operator) = start();
    transfers::<60>(&mut history);
    let mut last = None;
    let printed = operator.run_until(&[command, verb, &operator.address], |_| {
        last.get_or_insert_with(|| {
            history.trim();
            history.transfer()
        });
        false
    });
    assert_eq!(printed.status, 0, "{}", printed.err);
    assert!(printed.err.starts_with("warning: a compaction overtook"));
    (printed, last.unwrap())
}

#[test]
fn overtaken_dump_continues_and_says_so() {
    let (printed, last) = overtake(["log", "dump"]);
    let dump = printed.json();
    let end = dump["records"].as_array().unwrap().last().unwrap();
    assert_eq!(end["position"], last.position.get());
}

#[test]
fn overtaken_export_continues_and_says_so() {
    let (printed, last) = overtake(["export", "pulsar"]);
    assert_eq!(printed.json()["value"]["dstBroker"], last.owner);
}

#[test]
fn overtaken_verification_checks_the_new_files() {
    let (directory, mut history, _) = start();
    let storage = FsStorage::existing(directory.path()).unwrap();
    let mut verification = inspect::Verification::begin(&storage).unwrap();
    let [.., last] = transfers::<20>(&mut history);
    history.compact(End::CaughtUp);
    while verification.step().unwrap() {}
    let report = verification.finish();
    assert!(report.is_sound());
    assert_eq!(report.segments.last().unwrap().end, last.position.next());
}

#[test]
fn overtaken_top_does_not_date_what_it_has_skipped() {
    let (_directory, mut history, operator) = start();
    let mut last = None;
    let printed = operator.run_until(&["cluster", &operator.address, "top"], |out| {
        last.get_or_insert_with(|| {
            transfers::<20>(&mut history);
            history.trim();
            history.transfer()
        });
        out.lines().count() == 2
    });
    assert_eq!(printed.json()["history_from"], last.unwrap().time);
}

#[test]
fn snapshot_answers_from_when_it_was_written() {
    let (_directory, mut history, operator) = start();
    let [.., last] = transfers::<20>(&mut history);
    history.trim();
    let now = operator.run(&["cluster", &operator.address, "who", BUNDLE, "--at", "0s"]);
    assert_eq!(now.json()["bundles"][0]["fence"], last.fence, "{now:?}");
}
