//! Two hard cases for readers of a compacted log: changes in progress, and commands that come too
//! late. A reader of the whole log and each new reader judge every entry here.

use crate::support::book::{MIDDLE, TestLog, changes, compacted, lower};
use crate::support::*;
use deedbook::ids::BundleId;
use deedbook::state::{Body, Record, Rejection, State};
use deedbook::table::RowChange;

const QUARTER: u32 = 0x4000_0000;

fn children() -> [BundleId; 2] {
    [bundle(0, QUARTER), bundle(QUARTER, MIDDLE)]
}

#[test]
fn assignment_continues_after_compaction() {
    let mut book = TestLog::default();
    book.write("a5", None, create("t/n", &[MIDDLE], 0)); // 1
    book.set_record("c5", assigning("b")); // 2
    book.compact();
    book.set_record("b5", owned("b5")); // 3
    book.compact();
    assert_eq!(
        book.row(),
        &row(owned("b5"), 3, 2),
        "the fence is the one that chose the owner"
    );
}

/// A new reader continues the changes in progress.
#[test]
fn transfer_continues_after_compaction() {
    let mut book = TestLog::with_owner();
    book.set_record("c5", releasing("a5", Some("b"))); // 4
    book.compact();
    assert_eq!(book.row(), &row(releasing("a5", Some("b")), 4, 2));
    book.set_record("a5", assigning("b")); // 5
    book.compact();
    book.set_record("b5", owned("b5")); // 6
    assert_eq!(book.row(), &row(owned("b5"), 6, 5));
}

#[test]
fn split_continues_after_compaction() {
    let mut book = TestLog::with_owner();
    book.set_record("c5", splitting(Some("a5"), &[QUARTER])); // 4
    book.compact();
    book.set_record("a5", Record::Deleted); // 5
    book.compact();
    for child in children() {
        assert_eq!(book.table.get(&child), Some(&row(owned("a5"), 5, 5)));
    }
    book.write("c5", Some(9), changes(5, None)); // 6
    book.compact();
    assert_eq!(book.table.get(&lower()), None);
    let unload = change(&children()[0], 5, Some(releasing("a5", None)));
    book.write("c5", None, Body::Changes(vec![unload])); // 7
}

/// Returns a log in which `a5` has split the lower half, with a compaction after every step.
/// Delayed commands name version 3, when `a5` still owned that parent.
fn split_parent() -> TestLog {
    let mut book = TestLog::with_owner();
    book.compact();
    book.set_record("a5", splitting(Some("a5"), &[QUARTER])); // 4
    book.compact();
    book.set_record("a5", Record::Deleted); // 5
    book.compact();
    book
}

/// Owned -> Splitting -> gone -> Assigning -> Owned would give the keys two owners. Apache Pulsar
/// accepts any first record for an absent bundle. Here a bundle is created only with its namespace
/// or by a split, so no command can bring the parent back, whichever version it names.
#[test]
fn delayed_command_does_not_revive_a_split_parent() {
    let mut book = split_parent();
    book.write("c5", Some(9), changes(5, None)); // 6: the parent is removed
    book.compact();
    let revivals = [
        assigning("b"),
        owned("b5"),
        releasing("a5", Some("b")),
        free(),
    ];
    for next in revivals {
        for epoch in [None, Some(9)] {
            // The delayed command as it was written, and one for an absent bundle.
            let late = book.expect_rejection("b5", epoch, changes(3, Some(next.clone())));
            let expected = at(3);
            let found = at(0);
            assert_eq!(
                late,
                Rejection::StaleVersion {
                    bundle: lower(),
                    expected,
                    found
                }
            );
            let fresh = book.expect_rejection("b5", epoch, changes(0, Some(next.clone())));
            assert_eq!(
                fresh,
                Rejection::Overlaps {
                    bundles: children().to_vec()
                }
            );
        }
    }
    // The last step of a creation cannot do it either, nor the removal of an absent bundle.
    assert_eq!(
        book.expect_rejection("b5", Some(9), changes(0, None))
            .name(),
        "invalid_transition"
    );
    book.table.check_whole().unwrap();
}

/// The transfer names an outdated version, and a parent can only be removed after its split.
#[test]
fn transfer_after_a_split_is_rejected() {
    let mut book = split_parent();
    let late = book.expect_rejection("c5", None, changes(3, Some(releasing("a5", Some("b")))));
    assert_eq!(late.name(), "stale_version");
    // Not even an author that knows the last version of the parent can transfer it, nor the leader.
    for epoch in [None, Some(9)] {
        for next in [
            releasing("a5", Some("b")),
            assigning("b"),
            owned("b5"),
            free(),
        ] {
            let known = book.expect_rejection("c5", epoch, changes(5, Some(next)));
            assert_eq!(known.name(), "invalid_transition");
        }
    }
}

/// Commands of a broker that is behind. In Apache Pulsar versions count up by one, and lower or
/// equal ones are ignored. Here the version is a position, and a change names the version that its
/// author saw.
#[test]
fn command_from_a_stale_view_is_rejected() {
    let mut book = TestLog::with_owner();
    book.set_record("a5", releasing("a5", Some("b"))); // 4
    book.set_record("a5", assigning("b")); // 5
    book.skip_to(50);
    book.set_record("b5", owned("b5")); // 50
    let unload = || Some(releasing("b5", None));
    // An older version, the position before the current one, and one that never existed.
    for version in [0, 5, 45, 49, 51] {
        let rejection = book.expect_rejection("c5", None, changes(version, unload()));
        let expected = at(version);
        let found = at(50);
        assert_eq!(
            rejection,
            Rejection::StaleVersion {
                bundle: lower(),
                expected,
                found
            }
        );
        let forced = book.expect_rejection("c5", Some(9), changes(version, Some(assigning("c"))));
        assert_eq!(forced.name(), "stale_version", "force does not help");
    }
    book.write("c5", None, changes(50, unload()));
}

/// A slow reader finds that entries were trimmed. In Apache Pulsar it accepts a gap in the
/// versions, even if the transition is not allowed. Here it loads the snapshot and compares it with
/// its table. It gets each net change once, including removals, whatever happened in between.
#[test]
fn lagging_reader_gets_net_changes() {
    let mut book = TestLog::with_owner();
    let upper = bundle(MIDDLE, u32::MAX);
    let slow = book.table.clone();
    book.set_record("c5", releasing("a5", Some("b"))); // 4
    book.set_record("a5", assigning("b")); // 5
    book.set_record("b5", owned("b5")); // 6
    let assign = change(&upper, 1, Some(assigning("c")));
    book.write("c5", None, Body::Changes(vec![assign])); // 7
    let take = change(&upper, 7, Some(owned("c5")));
    book.write("c5", None, Body::Changes(vec![take])); // 8
    let split = change(&upper, 8, Some(splitting(Some("c5"), &[0xc000_0000])));
    book.write("c5", None, Body::Changes(vec![split])); // 9
    let done = change(&upper, 9, Some(Record::Deleted));
    book.write("c5", None, Body::Changes(vec![done])); // 10
    let remove = change(&upper, 10, None);
    book.write("c5", Some(9), Body::Changes(vec![remove])); // 11

    let wanted = |lower_bound, upper_bound, before, after| RowChange {
        bundle: bundle(lower_bound, upper_bound),
        before,
        after,
    };
    let snapshot = compacted(&book.table);
    let mut difference = slow.difference(&snapshot);
    difference.sort_by(|a, b| a.bundle.cmp(&b.bundle));
    let child = || Some(row(owned("c5"), 10, 10));
    let moved = (Some(row(owned("a5"), 3, 2)), Some(row(owned("b5"), 6, 5)));
    let all = [
        wanted(0, MIDDLE, moved.0, moved.1),
        wanted(MIDDLE, 0xc000_0000, None, child()),
        wanted(MIDDLE, u32::MAX, Some(row(free(), 1, 0)), None),
        wanted(0xc000_0000, u32::MAX, None, child()),
    ];
    assert_eq!(difference, all);
    assert_eq!(snapshot.difference(&snapshot.clone()), []);
}

/// A change that lost a race must not be applied to the winning record later. In Apache Pulsar a
/// retry in the store put both under one version. Here exactly one of them is accepted, and the
/// other ends as a conflict. Tables that differ in anything beside the version count as different.
#[test]
fn only_one_change_of_a_version_is_accepted() {
    let transfer = || changes(3, Some(releasing("a5", Some("b"))));
    let split = || changes(3, Some(splitting(Some("a5"), &[QUARTER])));
    for (first, second, state) in [
        (transfer(), split(), State::Releasing),
        (split(), transfer(), State::Splitting),
    ] {
        let mut book = TestLog::with_owner();
        book.compact();
        book.write("b5", None, first); // 4
        let conflict = book.expect_rejection("c5", None, second);
        let expected = at(3);
        let found = at(4);
        assert_eq!(
            conflict,
            Rejection::StaleVersion {
                bundle: lower(),
                expected,
                found
            }
        );
        assert_eq!(book.row().record.state(), state);
    }
}

/// Two tables with different records under the same version are not equal.
#[test]
fn difference_compares_records_as_well_as_versions() {
    let ours = TestLog::with_owner().table;
    let rows = ours.rows().map(|(bundle, kept)| {
        let other = row(owned("b5"), 3, 2);
        (
            bundle.clone(),
            if *bundle == lower() {
                other
            } else {
                kept.clone()
            },
        )
    });
    let other_table =
        deedbook::table::Table::from_snapshot(ours.next(), ours.facts().clone(), rows).unwrap();
    let difference = ours.difference(&other_table);
    assert_eq!(difference.len(), 1);
    assert_eq!(difference[0].after, Some(row(owned("b5"), 3, 2)));
    assert_ne!(ours.digest(), other_table.digest());
}

/// Of two competing assignments the first one is accepted. The second is rejected, which ends the
/// wait of its author and names the accepted record. Compaction keeps the same one.
#[test]
fn losing_assignment_is_rejected() {
    let mut book = TestLog::default();
    book.write("a5", None, create("t/n", &[MIDDLE], 0)); // 1
    book.compact();
    book.write("a5", None, changes(1, Some(assigning("b")))); // 2
    book.compact();
    let at_once = book.expect_rejection("a5", None, changes(1, Some(assigning("c"))));
    assert_eq!(at_once.name(), "stale_version");
    assert_eq!(
        book.row(),
        &row(assigning("b"), 2, 2),
        "the first, not the last"
    );
    book.compact();
    book.set_record("b5", owned("b5")); // 4
    let later = book.expect_rejection("c5", None, changes(1, Some(assigning("c"))));
    assert_eq!(later.name(), "stale_version");
    let knowing = book.expect_rejection("c5", None, changes(4, Some(assigning("c"))));
    assert_eq!(knowing.name(), "invalid_transition");
    assert_eq!(book.row(), &row(owned("b5"), 4, 2));
}
