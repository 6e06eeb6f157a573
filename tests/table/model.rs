//! Compares the table with a simple model of the design, for random histories. After every entry
//! both have the same result and the same state, and the invariants I1, I2, I4 and I5 hold.

use crate::support::at;
use crate::support::book::compacted;
use crate::support::cases::case_count;
use crate::support::fences::Fences;
use crate::support::history::{Step, World, Written, steps};
use crate::support::model::{Model, reason_of};
use deedbook::state::{Rejection, Row, State};
use deedbook::table::{RowChange, Table};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::strategy::ValueTree;
use proptest::test_runner::{FileFailurePersistence, TestRunner};
use std::collections::{BTreeMap, BTreeSet};

fn apply(table: &mut Table, written: &Written) -> Result<Vec<RowChange>, Rejection> {
    let applied = table.apply(at(written.position), &written.entry).unwrap();
    applied.expect("each position is new to the table").outcome
}

/// Returns the settings for proptest, which saves failing seeds beside this file and tries them
/// first.
fn config() -> ProptestConfig {
    let persistence = FileFailurePersistence::WithSource("regressions");
    ProptestConfig {
        cases: case_count(1000),
        failure_persistence: Some(Box::new(persistence)),
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn table_and_model_agree_after_every_entry(steps in steps(1..160)) {
        let mut world = World::default();
        let mut table = Table::default();
        let mut fences = Fences::default();
        for step in steps {
            let written = world.write(&step);
            let outcome = apply(&mut table, &written);
            prop_assert_eq!(
                outcome.as_ref().map(|_| ()).map_err(reason_of),
                written.verdict,
                "{:?}", written.entry
            );
            prop_assert_eq!(&Model::from_table(&table), &world.model, "after {:?}", written);
            prop_assert!(world.model.covers_key_space(), "I5 after {:?}", written);
            prop_assert_eq!(table.check_whole(), Ok(()));
            fences.check(outcome.as_deref().unwrap_or_default());
        }
    }

    #[test]
    fn snapshot_and_tail_fold_like_the_whole_log(
        steps in steps(1..120),
        places in prop::collection::vec(any::<Index>(), 1..4),
    ) {
        let history = World::history(&steps);
        let places: BTreeSet<usize> =
            places.iter().map(|place| place.index(history.len() + 1)).collect();
        let mut whole = Table::default();
        let mut readers: Vec<Table> = Vec::new();
        for n in 0..=history.len() {
            if places.contains(&n) {
                // A new reader reads a compacted log, which may come from another compacted one.
                readers.push(compacted(readers.last().unwrap_or(&whole)));
            }
            let Some(written) = history.get(n) else { break };
            let outcome = apply(&mut whole, written);
            for reader in &mut readers {
                // I2: all readers accept the same entries and reject the others for the same
                // reasons, wherever they started.
                prop_assert_eq!(&apply(reader, written), &outcome);
                prop_assert_eq!(reader.digest(), whole.digest());
            }
        }
        for reader in &readers {
            prop_assert_eq!(Model::from_table(reader), Model::from_table(&whole));
        }
    }

    #[test]
    fn first_valid_of_conflicting_changes_wins(
        steps in steps(1..80),
        competing in steps(2..6),
    ) {
        // Several authors write for the same position at once, from the same view of the table.
        let mut world = World::default();
        let mut table = Table::default();
        for step in &steps {
            apply(&mut table, &world.write(step)).ok();
        }
        let mut newcomer = compacted(&table);
        // The position is far ahead, so that no invented version is correct by chance.
        let far_position = table.next().get() + 1000;
        let mut changed = BTreeSet::new();
        for (position, step) in (far_position..).zip(competing) {
            let rival = Written { position, ..world.clone().write(&step) };
            let outcome = apply(&mut table, &rival);
            prop_assert_eq!(&apply(&mut newcomer, &rival), &outcome);
            let mut wanted = rival.entry.changes().iter().map(|change| &change.bundle);
            if wanted.any(|bundle| changed.contains(bundle)) {
                prop_assert!(outcome.is_err(), "an earlier change has won: {:?}", rival);
            }
            changed.extend(outcome.into_iter().flatten().map(|change| change.bundle));
        }
    }
}

/// What the histories covered.
#[derive(Debug, Default)]
struct Coverage {
    entries: usize,
    accepted: usize,
    transitions: BTreeMap<(State, State), usize>,
    rejections: BTreeMap<&'static str, usize>,
    narrowest: usize,
    /// How often an offer was open after an entry: for a merge, and for a transfer.
    offers: [usize; 2],
}

impl Coverage {
    fn history(&mut self, steps: &[Step]) {
        let mut table = Table::default();
        for written in World::history(steps) {
            self.entries += 1;
            match apply(&mut table, &written) {
                Ok(changes) => {
                    self.accepted += 1;
                    for (_, offer) in table.offers() {
                        self.offers[usize::from(offer.destination().is_some())] += 1;
                    }
                    for change in changes {
                        let from = Row::state_of(change.before.as_ref());
                        let to = Row::state_of(change.after.as_ref());
                        *self.transitions.entry((from, to)).or_default() += 1;
                        self.narrowest += usize::from(change.bundle.range().width() == 1);
                    }
                }
                Err(rejection) => *self.rejections.entry(rejection.name()).or_default() += 1,
            }
        }
    }
}

/// Random histories are only useful if they reach every transition and every rejection.
#[test]
fn generated_histories_cover_every_transition_and_rejection() {
    let mut runner = TestRunner::deterministic();
    let mut coverage = Coverage::default();
    for _ in 0..400 {
        let steps = steps(1..160).new_tree(&mut runner).unwrap().current();
        coverage.history(&steps);
    }
    let share = coverage.accepted * 100 / coverage.entries;
    println!(
        "{share} % of {} entries accepted; {coverage:#?}",
        coverage.entries
    );
    assert!((50..=85).contains(&share), "{share} % accepted");
    assert!(coverage.narrowest > 0, "no range of one key was reached");
    let all = deedbook::state::rules::ORDINARY
        .iter()
        .chain(deedbook::state::rules::FORCED);
    for rule in all {
        assert!(
            coverage.transitions.contains_key(&(rule.from, rule.to)),
            "never met: {rule:?}"
        );
    }
    assert!(!coverage.offers.contains(&0), "{:?}", coverage.offers);
    // A split is cancelled; bundles are merged; a merge recreates the parent of a split.
    use State::{Deleted, Owned, Splitting};
    for new in [(Splitting, Owned), (Owned, Deleted), (Deleted, Owned)] {
        assert!(
            coverage.transitions.contains_key(&new),
            "never met: {new:?}"
        );
    }
    for name in REJECTIONS {
        assert!(coverage.rejections.contains_key(name), "never met: {name}");
    }
    assert_eq!(
        coverage.rejections.len(),
        REJECTIONS.len(),
        "{:?}",
        coverage.rejections
    );
}

const REJECTIONS: [&str; 18] = [
    "stale_version",
    "invalid_transition",
    "wrong_author",
    "term_broken",
    "not_a_partition",
    "stale_session",
    "stale_epoch",
    "no_epoch",
    "overlaps",
    "duplicate_bundle",
    "change_count",
    "namespace_being_deleted",
    "namespace_exists",
    "unknown_namespace",
    "namespace_not_marked",
    "namespace_in_use",
    "stale_view",
    "rules_not_newer",
];
