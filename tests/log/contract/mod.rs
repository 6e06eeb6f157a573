//! The engine contract, tested for the log in memory and the log in files. Also a guarantee that
//! only in-process logs give: entries that are submitted together are checked in that order.
//! The submodules test the conformance suite itself, and what brokers notice of a faulty engine.

mod accepted;
mod engine;
mod faulty_log;
mod faulty_registry;
mod gaps;
mod load_stores;
mod rejected;
mod unreliable;

use crate::support::files;
use crate::support::files::{LOG, broker, entries, entry, open};
use deedbook::clock::{Clock, ManualClock};
use deedbook::ids::{self, BrokerId, BundleId, Epoch, Holder, NAME_BYTES_MAX, Namespace};
use deedbook::ids::{Position, SessionToken};
use deedbook::log::file::FileLogBuilder;
use deedbook::log::{Append, AppendError, Appended, Guard, Member, MemberLog, MemoryLog, Refusal};
use deedbook::registry::LogRegistry;
use deedbook::state::{Body, Change, Entry};
use deedbook::storage::MemoryStorage;
use deedbook::testing::conformance::{self, Subject};
use std::sync::Arc;
use std::time::Duration;

/// A cluster on a log that was just opened.
fn subject(log: Arc<dyn MemberLog>, clock: ManualClock) -> Subject {
    let ttl = Duration::from_secs(10);
    let shared: Arc<dyn Clock> = Arc::new(clock.clone());
    let registry = LogRegistry::new(Arc::clone(&log), shared, ttl);
    Subject::new(log, Arc::new(registry), move |time| clock.advance(time))
}

mod in_memory {
    use super::*;

    deedbook::conformance_tests!(|| {
        let clock = ManualClock::default();
        let log = MemoryLog::new(LOG, Arc::new(clock.clone()));
        subject(Arc::new(log), clock)
    });
}

mod in_files {
    use super::*;

    deedbook::conformance_tests!(|| {
        let clock = ManualClock::default();
        let builder = FileLogBuilder::on(Arc::new(MemoryStorage::new()));
        let builder = builder.segment_bytes(files::SEGMENT_BYTES).new_log(LOG);
        let log = builder.clock(Arc::new(clock.clone())).open().unwrap();
        subject(Arc::new(log), clock)
    });
}

/// A log, and a function that makes it write its pending appends.
struct TestLog {
    log: Arc<dyn MemberLog>,
    drive: Box<dyn Fn()>,
}

fn cases() -> [TestLog; 2] {
    let memory = MemoryLog::new(LOG, Arc::new(ManualClock::default()));
    let file = open(&MemoryStorage::new()).unwrap();
    let driven = file.clone();
    [
        TestLog {
            log: Arc::new(memory),
            drive: Box::new(|| {}),
        },
        TestLog {
            log: Arc::new(file),
            drive: Box::new(move || while driven.drive() {}),
        },
    ]
}

impl TestLog {
    fn append(&self, entry: &Arc<Entry>, guard: Guard) -> Result<Appended, AppendError> {
        let entry = Arc::clone(entry);
        let pending = self.log.append(Append { entry, guard });
        (self.drive)();
        pending.wait().unwrap()
    }

    fn member(&self, member: Member) -> u64 {
        let pending = self.log.append_member(member);
        (self.drive)();
        pending.wait().unwrap().unwrap().position.get()
    }
}

#[test]
fn guards_are_checked_in_log_order() {
    let fenced = Err(AppendError::Refused(Refusal::Fenced));
    for case in cases() {
        let session = |broker_index| {
            let broker = broker(broker_index);
            SessionToken::new(case.member(Member::Joined { broker }))
        };
        let first = session(1);
        let other = session(2);
        let epoch = Epoch::new(case.member(Member::Elected { session: first }));
        case.append(&entry(1, 1), Guard::Session(first)).unwrap();
        case.append(&entry(1, 2), Guard::Epoch(epoch)).unwrap();
        // Payloads that are submitted together are checked one after another.
        let left = case.log.append_member(Member::Left { session: first });
        let guards = [
            Guard::Session(first),
            Guard::Epoch(epoch),
            Guard::Session(other),
        ];
        let pending: Vec<_> = (3..)
            .zip(guards)
            .map(|(counter, guard)| {
                let entry = entry(1, counter);
                case.log.append(Append { entry, guard })
            })
            .collect();
        (case.drive)();
        left.wait().unwrap().unwrap();
        let results: Vec<_> = pending.iter().map(|p| p.wait().unwrap()).collect();
        assert_eq!(results[0], fenced);
        assert_eq!(results[1], fenced);
        assert!(results[2].is_ok());
    }
}

fn entry_of(author: &BrokerId, changes: Vec<Change>) -> Arc<Entry> {
    Arc::new(Entry {
        author: Holder::new(author.clone(), SessionToken::new(9)),
        body: Body::Changes(changes),
        ..Entry::clone(&entry(9, 1))
    })
}

#[test]
fn oversized_entry_is_refused_before_writing() {
    for limit in conformance::at_limits() {
        let storage = MemoryStorage::new();
        let log = open(&storage).unwrap();
        let before = storage.operation_count();
        let refused = files::append_now(&log, &limit.beyond);
        assert_eq!(refused, Err(AppendError::Refused(limit.refusal)));
        assert_eq!(storage.operation_count(), before);
    }
}

/// An entry cannot have a name that is too long, because the name itself is refused.
#[test]
fn overlong_name_cannot_enter_an_entry() {
    let too_long = |what, bytes| ids::Error::TooLong {
        what,
        bytes,
        max: NAME_BYTES_MAX,
    };
    let long = "x".repeat(NAME_BYTES_MAX);
    let longer = format!("{long}x");
    let error = too_long("broker", NAME_BYTES_MAX + 1);
    assert_eq!(BrokerId::new(&longer), Err(error));
    let namespace = |bytes: usize| format!("t/{}", "n".repeat(bytes - 2));
    let error = too_long("namespace", NAME_BYTES_MAX + 1);
    let longer = namespace(NAME_BYTES_MAX + 1);
    assert_eq!(Namespace::new(&longer), Err(error.clone()));
    let bundle = |namespace: String| format!("{namespace}/0x00000000_0xffffffff").parse();
    assert_eq!(bundle(longer).map(|_: BundleId| ()), Err(error));

    let change = Change {
        bundle: bundle(namespace(NAME_BYTES_MAX)).unwrap(),
        ..entry(9, 1).changes()[0].clone()
    };
    let longest = entry_of(&BrokerId::new(&long).unwrap(), vec![change]);
    for case in cases() {
        case.append(&longest, Guard::None).unwrap();
        assert_eq!(
            entries(&*case.log, Position::ZERO).unwrap(),
            [Arc::clone(&longest)]
        );
    }
}
