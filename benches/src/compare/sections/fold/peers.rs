//! How long other stores take to rebuild the newest state of each bundle. Each is opened, and all
//! its records go into a map that is never read.

use super::history::Log;
use crate::compare::stores::{self, OKAYWAL, Store, Sync};
use crate::compare::{Setting, Stopwatch, Subject};
use deedbook::ids::Position;
use deedbook::log::{EventLog, Payload, TailItem, codec};
use hashbrown::HashMap;
use std::cell::OnceCell;
use std::hint::black_box;
use std::rc::Rc;
use tempfile::TempDir;

/// How many records are appended to a peer at a time.
const BATCH: usize = 1024;

/// Returns a subject for each peer, which replays the entries of the log. okaywal is left out,
/// because it keeps no history.
pub(super) fn replay_subjects(setting: &Setting, log: &Rc<Log>) -> Vec<Subject> {
    let records = Rc::new(OnceCell::new());
    let peers = stores::ALL.iter().filter(|(name, _)| *name != OKAYWAL);
    peers
        .map(|&(name, open)| {
            let setting = setting.clone();
            let log = Rc::clone(log);
            let records = Rc::clone(&records);
            let written = OnceCell::new();
            Subject::new(name, move || {
                let dir = written.get_or_init(|| {
                    write(
                        &setting,
                        open,
                        records.get_or_init(|| records_of(&*log.read())),
                    )
                });
                let watch = Stopwatch::start();
                let count = rebuild(&*open(dir.path(), Sync::Never));
                vec![watch.time("time"), watch.rate("rate", count)]
            })
        })
        .collect()
}

/// Records in one allocation. A million small ones would slow down all other subjects.
#[derive(Default)]
struct Records {
    bytes: Vec<u8>,
    /// Where each record ends.
    ends: Vec<usize>,
}

impl Records {
    fn push(&mut self, parts: &[&[u8]]) {
        parts.iter().for_each(|part| self.bytes.extend(*part));
        self.ends.push(self.bytes.len());
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(&0).chain(&self.ends);
        let ranges = starts.zip(&self.ends);
        ranges.map(|(start, end)| &self.bytes[*start..*end])
    }
}

/// The changes of a log: the length of the bundle's name, the name, and the entry.
fn records_of(log: &dyn EventLog) -> Records {
    let mut tail = log.tail(Position::ZERO.next()).unwrap();
    let mut records = Records::default();
    while let Some(TailItem::Payload { payload, .. }) = tail.poll().unwrap() {
        if let Payload::Entry(entry) = &payload
            && let Some(change) = entry.changes().first()
        {
            let name = change.bundle.to_string();
            let length = u8::try_from(name.len()).unwrap();
            let entry = codec::encode(&payload).unwrap();
            records.push(&[&[length], name.as_bytes(), &entry]);
        }
    }
    records
}

fn write(setting: &Setting, open: stores::Open, records: &Records) -> TempDir {
    let dir = setting.scratch();
    let store = open(dir.path(), Sync::Never);
    let records: Vec<&[u8]> = records.iter().collect();
    for batch in records.chunks(BATCH) {
        store.append(0, batch);
    }
    dir
}

/// Keeps the newest record of each bundle, and returns the number of all records.
fn rebuild(store: &dyn Store) -> usize {
    let mut newest: HashMap<Box<[u8]>, Vec<u8>> = HashMap::new();
    let mut count = 0;
    store.read(&mut |record| {
        let (name, entry) = record[1..].split_at(record[0].into());
        if let Some(latest) = newest.get_mut(name) {
            latest.clear();
            latest.extend_from_slice(entry);
        } else {
            newest.insert(name.into(), entry.to_vec());
        }
        count += 1;
    });
    black_box(newest);
    count
}
