//! What a long history costs once it is compacted: the time to open a store and read all owners,
//! the peak memory of that process, and the disk space.
//!
//! Each store is opened for writing, with its files in the page cache. deedbook builds and validates
//! its whole table, while the peers only scan their rows. Opening deedbook read-only shows how much
//! of its time goes to the syncs that recover the log for writing.

mod history;
mod owners;
mod process;

pub use process::open_store;

use crate::compare::{Case, Goal, Section, Setting, Subject, Unit, stores};
use history::History;
use owners::{OURS, Owned, Owners, READ_ONLY};
use std::cell::LazyCell;
use std::fs;
use std::path::Path;

pub(super) const SECTION: Section = Section {
    name: "open",
    what: "opening a compacted store and reading all owners",
    cases,
};

const LONGER: &str = "deedbook, ten times the history";

const TIME: &str = "time";
const MEMORY: &str = "peak memory";
const DISK: &str = "disk";

/// How many moves are written at once.
const BATCH_MOVES: usize = 20_000;

/// How many transitions are written between two compactions.
const COMPACTION_INTERVAL: usize = 1_000_000;

fn cases(setting: &Setting) -> Vec<Case> {
    let small = case(setting, setting.count(1_000, 4));
    let mut large = case(setting, setting.count(100_000, 20));
    // For a small table, a ratio would only compare the sizes of empty files.
    large
        .goals
        .extend(peers().map(|peer| Goal::at_most(DISK, OURS, peer, 2.0)));
    vec![small, large]
}

fn case(setting: &Setting, bundles: usize) -> Case {
    let transitions = setting.count(3_000_000, 60);
    let history = |factor: usize| History::new(bundles, factor * transitions);
    let mut subjects = vec![
        subject(OURS, OURS, setting, history(1)),
        subject(LONGER, OURS, setting, history(10)),
        subject(READ_ONLY, READ_ONLY, setting, history(1)),
    ];
    subjects.extend(peers().map(|peer| subject(peer, peer, setting, history(1))));
    let independent = [TIME, MEMORY, DISK].map(|figure| Goal::at_most(figure, LONGER, OURS, 1.5));
    let fastest = peers().map(|peer| Goal::at_most(TIME, OURS, peer, 1.0));
    Case {
        name: format!("{transitions} transitions of {bundles} bundles"),
        subjects,
        goals: independent.into_iter().chain(fastest).collect(),
    }
}

fn peers() -> impl Iterator<Item = &'static str> {
    stores::KEY_VALUE.iter().map(|(name, _)| *name)
}

fn subject(
    name: &'static str,
    store: &'static str,
    setting: &Setting,
    history: History,
) -> Subject {
    let setting = setting.clone();
    let scratch = setting.scratch();
    let writer = if store == READ_ONLY { OURS } else { store };
    let dir_name = format!("{writer}-{}-{}", history.bundles.len(), history.transitions);
    let kept = setting.keep.clone();
    // A case that is not selected fills no store.
    let filled = LazyCell::new(move || {
        let dir = kept.as_deref().unwrap_or(scratch.path()).join(dir_name);
        if !dir.exists() {
            fill(writer, &history, &dir);
        }
        let owners = history
            .owners()
            .map(|(bundle, owner)| Owned::new(bundle, owner));
        let expected = owners.fold(0, |checksum, owned| owned.add_to(checksum));
        (dir, expected, scratch)
    });
    Subject::new(name, move || {
        let (dir, expected, _) = &*filled;
        let disk = disk_bytes(dir);
        let (time, memory, checksum) = process::measure(&setting, store, dir);
        assert_eq!(checksum, *expected, "{name} has the owners of the history");
        let mut figures = vec![(TIME, Unit::Nanoseconds, time)];
        figures.extend(memory.map(|bytes| (MEMORY, Unit::Bytes, bytes)));
        figures.push((DISK, Unit::Bytes, disk as f64));
        figures
    })
}

/// Creates a store. The directory gets its name last, so that an interrupted run is not reused.
fn fill(store: &str, history: &History, dir: &Path) {
    let parent = dir.parent().unwrap();
    fs::create_dir_all(parent).unwrap();
    let unfinished = tempfile::tempdir_in(parent).unwrap();
    let mut owners = Owners::open(store, unfinished.path());
    owners.create_bundles(history);
    let mut moves = history.moves().peekable();
    for period in 1..=history.transitions.div_ceil(COMPACTION_INTERVAL) {
        let end = period * COMPACTION_INTERVAL;
        let due = std::iter::from_fn(|| moves.next_if(|next| next.position < end));
        for batch in Vec::from_iter(due).chunks(BATCH_MOVES) {
            owners.write(history, batch);
        }
        owners.compact();
    }
    // deedbook keeps the entries since the previous snapshot, so only this compaction deletes them.
    owners.compact();
    drop(owners);
    fs::rename(unfinished.keep(), dir).unwrap();
}

/// The space that the files below a path occupy. The holes of sparse files do not count on Unix.
fn disk_bytes(path: &Path) -> u64 {
    let metadata = fs::metadata(path).unwrap();
    if metadata.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries
            .map(|entry| disk_bytes(&entry.unwrap().path()))
            .sum();
    }
    #[cfg(unix)]
    let bytes = std::os::unix::fs::MetadataExt::blocks(&metadata) * 512;
    #[cfg(not(unix))]
    let bytes = metadata.len();
    bytes
}
