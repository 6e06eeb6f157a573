//! Tests of the fold with a split, a difference, and invalid snapshots.

use super::*;
use crate::ids::{Cuts, Holder};
use crate::state::{Body, Change, Record, View};

fn author() -> Holder {
    Holder::new(BrokerId::new("a").unwrap(), SessionToken::new(1))
}

fn bundle(range: &str) -> BundleId {
    format!("t/n/{range}").parse().unwrap()
}

/// Applies the body at the next position, which must succeed.
fn apply(table: &mut Table, body: Body) -> Applied {
    let position = table.next();
    let entry = Entry {
        author: author(),
        counter: position.get(),
        epoch: None,
        body,
    };
    let applied = table.apply(position, &entry).unwrap().unwrap();
    assert!(applied.outcome.is_ok(), "{:?}", applied.outcome);
    applied
}

fn change(table: &mut Table, range: &str, next: Record) -> Applied {
    let bundle = bundle(range);
    let expected = Row::version_of(table.get(&bundle));
    apply(
        table,
        Body::Changes(vec![Change {
            bundle,
            expected,
            next: Some(next),
        }]),
    )
}

/// A namespace with two bundles. The first was split at 0x1000 and is deleted.
fn table_after_split() -> Table {
    let mut table = Table::default();
    apply(
        &mut table,
        Body::CreateNamespace {
            namespace: Namespace::new("t/n").unwrap(),
            cuts: Some(Cuts::new(vec![0x2000]).unwrap()),
            applied: Position::ZERO,
        },
    );
    let first = "0x00000000_0x00002000";
    let cuts = Cuts::new(vec![0x1000]).unwrap();
    change(
        &mut table,
        first,
        Record::Assigning {
            destination: author().broker,
        },
    );
    change(&mut table, first, Record::Owned { owner: author() });
    change(
        &mut table,
        first,
        Record::Splitting {
            source: Some(author()),
            cuts,
        },
    );
    let split = change(&mut table, first, Record::Deleted);
    assert_eq!(
        split.outcome.unwrap().len(),
        3,
        "the parent and both children"
    );
    table
}

#[test]
fn at_key_finds_the_child_of_a_split() {
    let table = table_after_split();
    let namespace = Namespace::new("t/n").unwrap();
    let at = |key| table.at_key(&namespace, key).unwrap().0.range().to_string();
    assert_eq!(at(0), "0x00000000_0x00001000");
    assert_eq!(at(0x0fff), "0x00000000_0x00001000");
    assert_eq!(at(0x1000), "0x00001000_0x00002000");
    assert_eq!(at(0x2000), "0x00002000_0xffffffff");
    assert_eq!(at(u32::MAX), "0x00002000_0xffffffff");
    assert!(table.check_whole().is_ok());
    assert_eq!(table.deleted().count(), 1);
    assert_eq!(table.held_by(&author()).count(), 2);
    assert_eq!(table.destined_to(&author().broker).count(), 0);
    assert_eq!(table.covering(&bundle("0x00000000_0x00002000")).len(), 2);
}

#[test]
fn rows_after_resumes_from_any_row() {
    let mut table = table_after_split();
    let other = Namespace::new("t/other").unwrap();
    let applied = table.next();
    apply(
        &mut table,
        Body::CreateNamespace {
            namespace: other,
            cuts: None,
            applied,
        },
    );
    let all: Vec<_> = table.rows().collect();
    assert_eq!(all.len(), 5);
    assert!(table.rows_after(None).eq(table.rows()));
    for (index, (bundle, _)) in all.iter().enumerate() {
        let rest: Vec<_> = table.rows_after(Some(bundle)).collect();
        assert_eq!(rest, all[index + 1..]);
    }
}

#[test]
fn difference_turns_one_table_into_the_other() {
    let empty = Table::default();
    let table = table_after_split();
    assert_eq!(empty.difference(&table).len(), 4);
    assert!(table.difference(&table).is_empty());
    let back = table.difference(&empty);
    assert!(back.iter().all(|change| change.after.is_none()));
    assert_eq!(back.len(), 4);
}

#[test]
fn snapshot_with_gap_or_stray_row_is_rejected() {
    let table = table_after_split();
    let rows = || {
        table
            .rows()
            .map(|(bundle, row)| (bundle.clone(), row.clone()))
    };
    let load = |facts: &Facts, rows: Vec<_>| {
        Table::from_snapshot(table.next(), facts.clone(), rows).map(|table| table.digest())
    };
    assert_eq!(load(table.facts(), rows().collect()), Ok(table.digest()));
    let hole = load(table.facts(), rows().skip(2).collect());
    assert!(matches!(hole, Err(Error::NotWhole { .. })), "{hole:?}");
    let stray = load(&Facts::default(), rows().collect());
    assert!(matches!(stray, Err(Error::Stray { .. })), "{stray:?}");
    let twice = load(table.facts(), rows().chain(rows().take(1)).collect());
    assert!(matches!(twice, Err(Error::Twice { .. })), "{twice:?}");
}

#[test]
fn snapshot_must_cover_each_key_once_in_any_order() {
    let table = table_after_split();
    // Each of the four rows is missing, deleted or free.
    for choices in 0..3_u32.pow(4) {
        let mut rows = Vec::new();
        for (index, (bundle, row)) in (0..).zip(table.rows()) {
            let record = match choices / 3_u32.pow(index) % 3 {
                0 => continue,
                1 => Record::Deleted,
                _ => Record::Free,
            };
            rows.push((bundle.clone(), Row { record, ..*row }));
        }
        let is_whole = table.rows().all(|(bundle, _)| {
            let key = bundle.range().lower();
            let free = rows.iter().filter(|(_, row)| row.record == Record::Free);
            free.filter(|(other, _)| other.range().contains(key))
                .count()
                == 1
        });
        for _ in 0..2 {
            let loaded = Table::from_snapshot(table.next(), table.facts().clone(), rows.clone());
            assert_eq!(loaded.is_ok(), is_whole, "{rows:?}");
            rows.reverse();
        }
    }
}

#[test]
fn redelivered_entry_is_ignored() {
    let mut table = table_after_split();
    let before = table.digest();
    let entry = Entry {
        author: author(),
        counter: 1,
        epoch: None,
        body: Body::LeaderStarted,
    };
    assert_eq!(table.apply(Position::new(1), &entry), Ok(None));
    assert_eq!(table.digest(), before);
}
