//! A process with an open log, and what an observer knows about the log.

use crate::support::files::{
    self, append, builder, entry, lead, put_snapshot, read_all, wide_entry,
};
use deedbook::ids::{Epoch, Position};
use deedbook::log::file::{Durability, FileLog, inspect};
use deedbook::log::{AppendError, Doubt, EventLog, Member, Payload, Refusal};
use deedbook::storage::MemoryStorage;

/// A step of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Appends one entry, as a group of its own.
    Append,
    /// Appends three entries in one write.
    Group,
    /// Appends an entry of several sectors, which gets its own segment.
    Wide,
    /// Writes a snapshot of everything, and trims what it covers.
    Compact,
    /// The process ends and another one opens the log.
    Reopen,
}

pub(crate) const STEPS: [Step; 5] = [
    Step::Append,
    Step::Group,
    Step::Wide,
    Step::Compact,
    Step::Reopen,
];

/// What an observer knows about a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Oracle {
    /// The payloads that are certainly there, from position 1 on.
    pub(crate) certain: Vec<Payload>,
    /// The payloads after the certain ones, in order. Each may or may not be in the log.
    pub(crate) indeterminate: Vec<Payload>,
    /// The horizon of the last committed snapshot.
    pub(crate) committed: Position,
    counter: u64,
}

/// A process with an open log.
pub(crate) struct Process {
    log: FileLog,
    epoch: Option<Epoch>,
}

/// Whether the process can continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    Continue,
    MustReopen,
}

impl Oracle {
    /// Notes the result of an append.
    fn record_append(
        &mut self,
        payload: Payload,
        result: Result<Position, AppendError>,
    ) -> StepOutcome {
        match result {
            Ok(position) => {
                // Resolves the earlier indeterminate payloads: they are in the log, or never will
                // be.
                let next = self.certain.len() as u64 + 1;
                let between = position.get() - next;
                assert!(between <= self.indeterminate.len() as u64, "{position}");
                let settled = usize::try_from(between).unwrap();
                self.certain.extend(self.indeterminate.drain(..settled));
                self.indeterminate.clear();
                self.certain.push(payload);
                StepOutcome::Continue
            }
            Err(AppendError::Refused(Refusal::Poisoned { .. })) => StepOutcome::MustReopen,
            Err(AppendError::Refused(_)) => StepOutcome::Continue,
            Err(_) => {
                self.indeterminate.push(payload);
                StepOutcome::MustReopen
            }
        }
    }

    /// Compares the log's content with the oracle, and resolves the indeterminate payloads. Up to
    /// `lost` of the certain payloads may be missing.
    pub(crate) fn verify_and_update(
        &mut self,
        found: &[(Position, Payload)],
        lost: usize,
        case: &str,
    ) {
        let all: Vec<_> = self.certain.iter().chain(&self.indeterminate).collect();
        let mut end = self.committed.get().saturating_sub(1);
        for (position, payload) in found {
            let index = usize::try_from(position.get() - 1).unwrap();
            assert_eq!(Some(&payload), all.get(index), "{case}: at {position}");
            end = position.get();
        }
        let end = usize::try_from(end).unwrap();
        let kept = self.certain.len() - lost.min(self.certain.len());
        assert!(end >= kept, "{case}: {end} of {kept} are there");
        self.certain = all[..end.min(all.len())]
            .iter()
            .map(|p| (*p).clone())
            .collect();
        self.indeterminate.clear();
    }
}

/// How to open the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogConfig {
    pub(crate) durability: Durability,
    pub(crate) sector_bytes: usize,
    /// The size of the first segment. If it is below `files::SEGMENT_BYTES`, segments grow to that
    /// size.
    pub(crate) first_segment_bytes: u64,
}

impl LogConfig {
    pub(crate) fn storage(self) -> MemoryStorage {
        MemoryStorage::with_sector_bytes(self.sector_bytes)
    }

    /// How many of the certain payloads a crash may lose.
    pub(crate) fn max_lost_on_crash(self, oracle: &Oracle) -> usize {
        match self.durability {
            Durability::Always => 0,
            // All except those that a committed snapshot covers.
            _ => oracle.certain.len() + 1 - usize::try_from(oracle.committed.get().max(1)).unwrap(),
        }
    }

    /// Opens the log as the next process, and checks its content.
    pub(crate) fn open(
        self,
        storage: &MemoryStorage,
        oracle: &mut Oracle,
        lost: usize,
        case: &str,
    ) -> Option<Process> {
        // Opening removes what a crash has left, and that must not count as damage either.
        if let Ok(report) = inspect::verify(storage) {
            assert!(report.is_sound(), "{case}: {report:?}");
        }
        let log = builder(storage)
            .first_segment_bytes(self.first_segment_bytes)
            .durability(self.durability)
            .open();
        let log = match log {
            Ok(log) => log,
            Err(error) => {
                // The opening was stopped or failed. Its record may be in the log.
                oracle.indeterminate.push(Payload::Member(Member::Opened));
                assert!(!error.to_string().contains("damaged"), "{case}: {error}");
                return None;
            }
        };
        oracle.indeterminate.push(Payload::Member(Member::Opened));
        let first = inspect::stat(storage);
        let first = first
            .unwrap_or_else(|error| panic!("{case}: {error}"))
            .first();
        let found = read_all(&log, first).unwrap_or_else(|error| panic!("{case}: {error}"));
        assert_eq!(
            found.last().map(|(p, _)| p.next()),
            Some(log.end()),
            "{case}"
        );
        // The record of this opening is the last one, and acknowledged.
        let (opened, before) = found.split_last().unwrap();
        assert_eq!(opened.1, Payload::Member(Member::Opened), "{case}");
        let openings = oracle.indeterminate.len() - 1;
        let mut learned = oracle.clone();
        learned.indeterminate.truncate(openings);
        learned.verify_and_update(before, lost, case);
        learned.certain.push(opened.1.clone());
        *oracle = learned;
        let snapshot = log.snapshot().unwrap();
        let horizon = snapshot.map_or(Position::ZERO, |snapshot| snapshot.horizon());
        assert!(horizon >= oracle.committed, "{case}: a snapshot is gone");
        let report = inspect::verify(storage).unwrap();
        assert!(
            report.is_sound() && report.cut.is_none(),
            "{case}: {report:?}"
        );
        oracle.committed = horizon;
        Some(Process { log, epoch: None })
    }
}

impl Process {
    pub(crate) fn step(&mut self, step: Step, oracle: &mut Oracle) -> StepOutcome {
        match step {
            Step::Append => self.append(oracle, 1, entry),
            Step::Group => self.append(oracle, 3, entry),
            Step::Wide => self.append(oracle, 1, wide_entry),
            Step::Compact => self.compact(oracle),
            Step::Reopen => StepOutcome::MustReopen,
        }
    }

    fn append(
        &mut self,
        oracle: &mut Oracle,
        count: u64,
        make: fn(u64, u64) -> std::sync::Arc<deedbook::state::Entry>,
    ) -> StepOutcome {
        let mut waiting = Vec::new();
        for _ in 0..count {
            oracle.counter += 1;
            let entry = make(1 << 40, oracle.counter);
            waiting.push((append(&self.log, &entry), entry));
        }
        while self.log.drive() {}
        let mut outcome = StepOutcome::Continue;
        for (pending, entry) in waiting {
            let result = pending
                .wait()
                .unwrap_or(Err(AppendError::Unknown(Doubt::NoAnswer)));
            let result = result.map(|appended| appended.position);
            if oracle.record_append(Payload::Entry(entry), result) == StepOutcome::MustReopen {
                outcome = StepOutcome::MustReopen;
            }
        }
        outcome
    }

    fn compact(&mut self, oracle: &mut Oracle) -> StepOutcome {
        if self.epoch.is_none() {
            let before = self.log.end();
            let led = lead(&self.log);
            let found = read_all(&self.log, before).unwrap_or_default();
            for (position, payload) in found {
                oracle.record_append(payload, Ok(position));
            }
            match led {
                Ok(epoch) => self.epoch = Some(epoch),
                Err(AppendError::Refused(_)) => return StepOutcome::Continue,
                Err(_) => {
                    // One of the two records may be there.
                    let session = deedbook::ids::SessionToken::at(before);
                    let joined = Member::Joined {
                        broker: files::broker(0),
                    };
                    let record = if self.log.end() == before {
                        joined
                    } else {
                        Member::Elected { session }
                    };
                    oracle.indeterminate.push(Payload::Member(record));
                    return StepOutcome::MustReopen;
                }
            }
        }
        let (horizon, Some(epoch)) = (self.log.end(), self.epoch) else {
            return StepOutcome::Continue;
        };
        if put_snapshot(&self.log, horizon, epoch).is_ok() {
            oracle.committed = horizon;
            let _ = self.log.trim(horizon);
        }
        StepOutcome::Continue
    }
}
