//! Every reader knows the same failed attempts, wherever its snapshot was cut, and however it
//! reads the log (invariant I1).

use crate::support::book::{MIDDLE, saved};
use crate::support::cases::case_count;
use crate::support::*;
use deedbook::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use deedbook::state::{Body, Entry, Record, Row};
use deedbook::storage::MemoryStorage;
use deedbook::table::{Destination, Feed, Notice, Table};
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::Arc;
use std::time::Duration;

const BROKERS: [&str; 3] = ["a", "b", "c"];

/// The random choices for one entry.
#[derive(Clone, Copy, Debug)]
struct Step {
    bundle: usize,
    broker: usize,
    action: usize,
    notice: usize,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = (0..4_usize, 0..3_usize, 0..16_usize, 0..Notice::ALL.len());
    vec(
        step.prop_map(|(bundle, broker, action, notice)| Step {
            notice,
            bundle,
            broker,
            action,
        }),
        40..80,
    )
}

/// A log in which many handovers fail, with the table after each entry.
#[derive(Default)]
struct History {
    table: Table,
    entries: Vec<(Entry, Table)>,
}

impl History {
    fn new(first: Position, steps: &[Step]) -> Self {
        let mut history = Self::default();
        history.table.skip(first.previous());
        history.write(entry("a1", Some(1), Body::RaiseRules { version: 2 }));
        history.write(entry("a1", None, create("t/n", &[MIDDLE], 0)));
        for partition in ["t/job~job-0~fixed", "t/job~job-1~fixed"] {
            history.write(entry("a1", None, create(partition, &[], 0)));
        }
        for step in steps {
            history.write(history.draft(*step));
        }
        history
    }

    fn write(&mut self, mut entry: Entry) {
        entry.counter = self.table.next().get();
        self.table.apply(self.table.next(), &entry).unwrap();
        self.entries.push((entry, self.table.clone()));
    }

    fn session(&self, broker: &BrokerId) -> Holder {
        let session = self.table.facts().sessions.get(broker).copied();
        Holder::new(broker.clone(), session.unwrap_or(SessionToken::new(1)))
    }

    fn draft(&self, step: Step) -> Entry {
        let (bundle, row) = self.table.rows().nth(step.bundle).unwrap();
        let Row {
            record,
            version,
            fence,
        } = row;
        let other = broker(BROKERS[step.broker]);
        let destination = self.table.destination(bundle).and_then(Destination::broker);
        let owner = record.holder().map(|holder| &holder.broker);
        let mut author = self.session(owner.or(destination).unwrap_or(&other));
        let mut epoch = None;
        let to = |destination| Record::Assigning { destination };
        let next = match (step.action, record) {
            (0 | 1, _) => {
                let notice = Notice::ALL[step.notice];
                let notice = notice.to_change(bundle, &author.broker, at(fence.get()));
                return Entry {
                    author,
                    counter: 0,
                    epoch,
                    body: Body::Changes(vec![notice]),
                };
            }
            (2, _) => {
                epoch = Some(Epoch::new(1));
                to(Destination::Unassigned {
                    crashes: 1 + step.broker as u32,
                }
                .name())
            }
            (3, Record::Owned { .. }) => {
                author.session = SessionToken::at(self.table.next());
                Record::Owned {
                    owner: author.clone(),
                }
            }
            (4, Record::Owned { .. }) => to(Destination::Opening.name()),
            (5..=8, Record::Owned { .. }) => to(other),
            (action, Record::Owned { owner }) => {
                author = self.session(destination.unwrap_or(&owner.broker));
                if action % 2 == 0 {
                    record.clone()
                } else {
                    Record::Releasing {
                        source: owner.clone(),
                        destination: destination.cloned().or(Some(other)),
                    }
                }
            }
            (_, Record::Releasing { .. }) => to(destination.unwrap().clone()),
            (action, Record::Assigning { .. }) if action == 3 || destination.is_none() => {
                epoch = Some(Epoch::new(1));
                to(other)
            }
            (4, Record::Assigning { .. }) => {
                author = self.session(&other);
                Record::Free
            }
            (10.., Record::Assigning { .. }) => Record::Owned {
                owner: author.clone(),
            },
            _ => to(other),
        };
        let body = Body::Changes(vec![change(bundle, version.get(), Some(next))]);
        Entry {
            author,
            counter: 0,
            epoch,
            body,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(64)))]

    #[test]
    fn snapshot_at_every_position_gives_the_same_attempts(steps in steps()) {
        let history = History::new(at(1), &steps);
        prop_assume!(!history.table.attempts().is_empty());
        let mut readers: Vec<Table> = Vec::new();
        for (entry, whole) in &history.entries {
            for reader in &mut readers {
                reader.absorb(reader.next(), entry).unwrap();
            }
            readers.push(saved(whole));
            for reader in &readers {
                prop_assert_eq!(reader.attempts(), whole.attempts());
            }
        }
    }

    #[test]
    fn fast_replay_gives_the_same_attempts(steps in steps()) {
        let storage = MemoryStorage::new();
        let log = files::builder(&storage).segment_bytes(64 << 10).open().unwrap();
        let history = History::new(log.end(), &steps);
        for (entry, _) in &history.entries {
            drop(files::append(&log, &Arc::new(entry.clone())));
        }
        log.drive();
        let log = Arc::new(files::builder(&storage).open_read_only().unwrap());
        for (_, whole) in &history.entries {
            let mut table = Table::default();
            let mut feed = Feed::new(log.clone(), table.next());
            while table.next() < whole.next() {
                feed.replay(&mut table, whole.next(), Duration::ZERO).unwrap();
            }
            prop_assert_eq!(table.attempts(), whole.attempts());
        }
    }

    /// Earlier releases do not know notices, and must keep the same rows.
    #[test]
    fn notices_are_rejected_in_every_state(steps in steps()) {
        let mut table = History::new(at(1), &steps).table;
        for (bundle, row) in table.clone().rows() {
            let author = row.record.holder().cloned().unwrap_or(holder("a999"));
            for notice in Notice::ALL {
                let body = Body::Changes(vec![notice.to_change(bundle, &broker("b"), row.version)]);
                let entry = Entry { author: author.clone(), counter: 0, epoch: None, body };
                let applied = table.apply(table.next(), &entry).unwrap().unwrap();
                prop_assert!(applied.outcome.is_err());
            }
        }
    }
}

#[test]
fn signal_is_in_snapshots_but_in_no_listing_or_digest() {
    let mut history = History::default();
    for name in ["a/before", "deedbook-signals/balancing-off", "z/after"] {
        history.write(entry("a1", None, create(name, &[], 0)));
    }
    for table in [saved(&history.table), history.table] {
        assert!(deedbook::protocol::signals::is_balancing_off(&table));
        assert_eq!(table.namespaces().count(), 2);
        let rows = table
            .rows()
            .map(|(bundle, row)| (bundle.clone(), row.clone()));
        let rebuilt = Table::from_snapshot(table.next(), table.facts().clone(), rows).unwrap();
        assert!(deedbook::protocol::signals::is_balancing_off(&rebuilt));
        assert_eq!(rebuilt.digest(), table.digest());
    }
}
