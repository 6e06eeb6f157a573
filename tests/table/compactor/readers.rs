//! What readers of a compacted log see: new readers, slow ones, and removals.

use super::cluster::{CheckedReader, Cluster, assert_same, smallest_steps};
use super::keys::Keys;
use crate::support::cases::quick_or_full;
use crate::support::{assigning, at, bundle_of, change, owned, splitting};
use deedbook::compactor::{Attempt, End, Progress};
use deedbook::state::{Body, Record};
use deedbook::table::{Reader, ReaderEvent};
use std::collections::BTreeMap;
use std::time::Duration;

/// Of two competing assignments the first one is kept, in the whole log and in the compacted one.
#[test]
fn compaction_keeps_the_winner_of_a_conflict() {
    let mut cluster = Cluster::new();
    cluster.create("t/n", 1);
    let bundle = bundle_of("t/n", 0, u32::MAX);
    let version = cluster.table.get(&bundle).unwrap().version.get();
    let assign = |to| Body::Changes(vec![change(&bundle, version, Some(assigning(to)))]);
    cluster.accept(0, None, assign("b"));
    let loser = cluster.append(1, None, assign("c")).outcome.unwrap_err();
    assert_eq!(loser.name(), "stale_version");
    cluster.compact();
    let kept = cluster
        .snapshot()
        .unwrap()
        .get(&bundle)
        .unwrap()
        .record
        .clone();
    assert_eq!(kept, assigning("b"));
    // This compares with the table of the whole log. Random logs are tested in `histories`.
    CheckedReader::new(cluster.dyn_log()).check(&cluster);
}

/// Ten thousand changes to ten keys, with a compaction after each hundred. A new reader reads ten
/// rows and a few entries.
#[test]
fn new_reader_reads_little_after_a_long_history() {
    use deedbook::clock::Tick;
    use deedbook::compactor::{Counters, Policy};
    let mut policy = Policy::default();
    policy.entries_max = 100;
    let mut keys = Keys::new();
    let mut counted = Counters::default();
    let now = Tick::ZERO.after(Duration::from_secs(3_600));
    for number in 0..quick_or_full(1_000, 10_000) {
        keys.put(&format!("k{}", number % 10), number);
        counted.entries += 1;
        counted.rows = 10;
        if policy.due(&counted, now).is_some() {
            let report = keys.cluster.compact();
            counted.snapshot_rows = report.rows_after;
            counted.entries = 0;
        }
    }
    let mut reader = Reader::new(keys.cluster.dyn_log());
    let mut entries = 0;
    let mut rows = 0;
    while let Some(event) = reader.poll().unwrap() {
        match event {
            ReaderEvent::Jumped { changes, .. } => rows += changes.len(),
            ReaderEvent::Applied { .. } => entries += 1,
            ReaderEvent::Member { .. } | ReaderEvent::CaughtUp { .. } => {}
        }
    }
    assert_eq!(rows, 10);
    assert!(entries <= 100, "{entries}");
    assert_same(reader.table(), &keys.cluster.table);
}

/// Before a compaction a new reader gets every change. After it, it gets the last change of each
/// key, and then the later ones.
#[test]
fn new_reader_gets_the_last_change_of_each_key_then_the_tail() {
    let mut keys = Keys::new();
    (1..=3).for_each(|value| keys.put("k", value));
    let values = |values: &[&str]| -> Vec<_> {
        let pairs = values.iter().map(|value| Some((*value).to_owned()));
        pairs.map(|value| ("k".to_owned(), value)).collect()
    };
    assert_eq!(keys.read_from_snapshot(), values(&["1", "2", "3"]));
    keys.cluster.compact();
    keys.put("k", 4);
    assert_eq!(keys.read_from_snapshot(), values(&["3", "4"]));
}

/// A key that was removed and written again has its new value, whether that was before or after a
/// compaction.
#[test]
fn removed_key_can_be_written_again() {
    for compacted_between in [false, true] {
        let mut keys = Keys::new();
        keys.put("k", "old");
        keys.remove("k");
        if compacted_between {
            keys.cluster.compact();
        }
        keys.put("k", "new");
        keys.cluster.compact();
        assert_eq!(
            keys.read_from_snapshot(),
            [("k".to_owned(), Some("new".to_owned()))]
        );
    }
}

/// The namespace `t/n`, with a parent that the second broker has split, and two more bundles.
fn cluster_with_split() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.create("t/n", 3);
    let parents: Vec<_> = cluster
        .table
        .rows()
        .map(|(bundle, _)| bundle.clone())
        .collect();
    for parent in &parents[..2] {
        let middle = parent.range().middle().unwrap();
        cluster.change(0, parent, assigning("b"));
        cluster.change(1, parent, owned("b2"));
        cluster.change(0, parent, splitting(Some("b2"), &[middle]));
        cluster.change(1, parent, Record::Deleted);
    }
    cluster
}

/// A removal counts, whether it is alone in its entry or not, and whether it is compacted away or
/// read. No value can be confused with it, because a removal has no record at all.
#[test]
fn removal_applies_alone_and_in_a_batch() {
    for together in [false, true] {
        let mut cluster = cluster_with_split();
        let mut view = CheckedReader::new(cluster.dyn_log());
        view.check(&cluster);
        let deleted: Vec<_> = cluster
            .table
            .deleted()
            .map(|(b, row)| (b.clone(), row.version))
            .collect();
        let removals = deleted
            .iter()
            .map(|(bundle, version)| change(bundle, version.get(), None));
        let removals: Vec<_> = removals.collect();
        let epoch = Some(cluster.epoch);
        if together {
            cluster.accept(0, epoch, Body::Changes(removals));
        } else {
            for removal in removals {
                cluster.accept(0, epoch, Body::Changes(vec![removal]));
            }
        }
        assert_eq!(cluster.table.row_count(), 5);
        view.check(&cluster);
        cluster.compact();
        let compacted = cluster.snapshot().unwrap();
        for (bundle, _) in &deleted {
            assert_eq!(view.reader.table().get(bundle), None);
            assert_eq!(compacted.get(bundle), None);
        }
    }
}

/// Removed keys leave nothing in the compacted log, and no option keeps them. A reader that has
/// such a key learns of the removal by comparing tables. A single removal is enough to make
/// compaction useful.
#[test]
fn removed_keys_leave_nothing_in_the_snapshot() {
    let mut keys = Keys::new();
    keys.put("a", 1);
    keys.put("b", 1);
    keys.cluster.compact();
    let mut view = CheckedReader::new(keys.cluster.dyn_log());
    view.check(&keys.cluster);
    keys.remove("a");
    let report = keys.cluster.compact();
    assert_eq!((report.rows_before, report.rows_after), (2, 1));
    assert!(report.dropped() > 0);
    assert!(!keys.compacted().contains_key("a"));
    view.changes.clear();
    view.check(&keys.cluster);
    assert_eq!(keys.to_key_values(&view.changes), [("a".to_owned(), None)]);
}

/// Entries about leaders and sessions name no bundle. Compaction still keeps the newest epoch, and
/// the newest session of each broker.
#[test]
fn compaction_keeps_epochs_and_sessions() {
    let mut cluster = Cluster::new();
    cluster.create("t/n", 1);
    for leader in [1, 2, 0, 1] {
        cluster.elect(leader);
        let epoch = cluster.epoch;
        cluster.accept(leader, Some(epoch), Body::LeaderStarted);
    }
    cluster.create("t/m", 1);
    let facts = cluster.table.facts().clone();
    assert_eq!((facts.epoch, facts.sessions.len()), (cluster.epoch, 3));
    cluster.compact();
    let snapshot = cluster.snapshot().unwrap();
    assert_eq!(snapshot.facts(), &facts);
    // A reader that only knows the snapshot also rejects an earlier leader.
    let late = Body::LeaderStarted;
    let epoch = deedbook::ids::Epoch::at(cluster.epoch.get().checked_sub(1).map(at).unwrap());
    let refused = cluster.append(0, Some(epoch), late).outcome.unwrap_err();
    assert_eq!(refused.name(), "stale_epoch");
    CheckedReader::new(cluster.dyn_log()).check(&cluster);
}

/// No table has a removed key: neither an old one nor a new one, compacted or not. Listeners learn
/// of the removal once. Removing an unknown key writes no entry, and no listener gets a change.
#[test]
fn removed_keys_are_absent_from_every_table() {
    let mut keys = Keys::new();
    keys.put("x", 1);
    let mut old = CheckedReader::new(keys.cluster.dyn_log());
    old.check(&keys.cluster);
    assert_eq!(old.reader.table().row_count(), 1);
    old.changes.clear();
    keys.remove("x");
    keys.remove("never");
    old.check(&keys.cluster);
    assert_eq!(keys.to_key_values(&old.changes), [("x".to_owned(), None)]);
    assert_eq!(old.reader.table().row_count(), 0);
    assert_eq!(old.reader.table().get(&super::keys::key_bundle("x")), None);
    let mut fresh = CheckedReader::new(keys.cluster.dyn_log());
    fresh.check(&keys.cluster);
    assert_eq!(fresh.reader.table().row_count(), 0);
    assert_eq!(keys.values_in(fresh.reader.table()), BTreeMap::new());
}

/// Two keys that one entry changes change together, for a reader after each of its steps and in
/// every snapshot, wherever it ends.
#[test]
fn changes_of_one_entry_are_atomic() {
    let mut cluster = Cluster::new();
    cluster.create("t/n", 2);
    let bundles: Vec<_> = cluster
        .table
        .rows()
        .map(|(bundle, _)| bundle.clone())
        .collect();
    for round in 0..6 {
        let next = if round % 2 == 0 {
            assigning("b")
        } else {
            Record::Free
        };
        let both = bundles.iter().map(|bundle| {
            let version = cluster.table.get(bundle).unwrap().version.get();
            change(bundle, version, Some(next.clone()))
        });
        let both = Body::Changes(both.collect());
        cluster.accept(usize::from(round % 2 == 1), None, both);
    }
    let together = |table: &deedbook::table::Table| {
        let versions = bundles
            .iter()
            .map(|bundle| table.get(bundle).map(|row| row.version));
        let versions: Vec<_> = versions.collect();
        assert_eq!(versions[0], versions[1]);
    };
    let mut reader = Reader::new(cluster.dyn_log());
    while reader.poll().unwrap().is_some() {
        together(reader.table());
    }
    for end in 1..=cluster.table.next().get() {
        let mut attempt = Attempt::new(
            cluster.dyn_log(),
            cluster.epoch,
            End::At(at(end)),
            smallest_steps(),
        );
        while !matches!(attempt.step(Duration::ZERO).unwrap(), Progress::Done(_)) {}
        if let Some(snapshot) = cluster.snapshot() {
            together(&snapshot);
        }
        cluster.check_snapshot();
    }
}

/// A follower has a single reader, however often it asks.
#[test]
fn follower_opens_only_one_reader() {
    let mut keys = Keys::new();
    let mut reader = Reader::new(keys.cluster.dyn_log());
    for tick in 0..100 {
        keys.put("k", tick);
        while reader.poll().unwrap().is_some() {}
    }
    assert_same(reader.table(), &keys.cluster.table);
    drop(reader);
    // Dropping the reader releases its part of the log.
    assert_eq!(keys.cluster.compact().rows_after, 1);
}

/// A table that is loaded from a snapshot has the versions and the next position of the time of the
/// compaction, and the tail continues from there.
#[test]
fn loaded_snapshot_keeps_versions_and_position() {
    let mut keys = Keys::new();
    keys.put("a", 1);
    keys.put("b", 1);
    let rows = keys.values_in(&keys.cluster.table);
    let horizon = keys.cluster.table.next();
    let versions = |table: &deedbook::table::Table| -> Vec<_> {
        table
            .rows()
            .map(|(_, row)| (row.version, row.fence))
            .collect()
    };
    let before = versions(&keys.cluster.table);
    keys.cluster.compact();
    keys.put("b", 2);
    let snapshot = keys.cluster.snapshot().unwrap();
    assert_eq!(snapshot.next(), horizon);
    assert_eq!(versions(&snapshot), before);
    assert_eq!(keys.values_in(&snapshot), rows);
    let reported = keys.read_from_snapshot();
    assert_eq!(
        reported.last(),
        Some(&("b".to_owned(), Some("2".to_owned())))
    );
}

/// An entry that is delivered twice changes nothing the second time, and no listener gets a change.
#[test]
fn redelivered_entry_is_applied_once() {
    let mut cluster = Cluster::new();
    cluster.create("t/n", 1);
    let bundle = bundle_of("t/n", 0, u32::MAX);
    let version = cluster.table.get(&bundle).unwrap().version.get();
    let body = Body::Changes(vec![change(&bundle, version, Some(assigning("b")))]);
    let applied = cluster.append(0, None, body.clone());
    let entry = crate::support::entry("a1", None, body);
    let before = cluster.table.clone();
    let digest = cluster.table.digest();
    for position in 1..=applied.position.get() {
        let again = cluster.table.apply(at(position), &entry).unwrap();
        assert_eq!(again, None, "at {position}");
    }
    assert_eq!(before.difference(&cluster.table), []);
    assert_eq!(cluster.table.digest(), digest);
}

/// Two snapshots, and the removal is only in the newer one. Neither the older one nor an abandoned
/// attempt brings the key back.
#[test]
fn removed_key_is_not_revived_by_older_snapshots() {
    let mut steps = 0;
    loop {
        let mut keys = Keys::new();
        keys.put("kept", 1);
        keys.put("gone", 1);
        keys.cluster.compact();
        // The attempt has read the old snapshot, and perhaps more. It is abandoned at any step.
        let mut attempt = keys.cluster.attempt();
        let mut done = false;
        for _ in 0..steps {
            done = matches!(attempt.step(Duration::ZERO).unwrap(), Progress::Done(_));
            if done {
                break;
            }
        }
        keys.remove("gone");
        drop(attempt);
        keys.cluster.compact();
        assert_eq!(keys.compacted().into_keys().collect::<Vec<_>>(), ["kept"]);
        assert_eq!(keys.read_from_snapshot().len(), 1, "after {steps} steps");
        if done {
            break;
        }
        steps += 1;
    }
    assert!(steps > 0);
}
