//! Compares an `OwnershipLog` with the independent model, which never compacts or reopens.

use crate::support::book::MIDDLE;
use crate::support::cases::case_count;
use crate::support::model::{Bundle, Model, Reason, reason_of};
use crate::support::*;
use deedbook::ids::LogId;
use deedbook::log::file::repair::create_log;
use deedbook::ownership_log::{Error, Step};
use deedbook::state::{Body, Record, State};
use deedbook::storage::FsStorage;
use deedbook::table::Table;
use deedbook::{BrokerId, BundleId, Cuts, NextState, OwnershipLog, Position};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{RngSeed, TestRunner};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, mpsc};

const BROKERS: &[&str] = &["a", "b", "c"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Store {
    Memory,
    Files,
    /// A file log whose protocol version brokers have raised, so that it accepts offers.
    FilesOfBrokers,
}

#[derive(Clone, Debug)]
enum Action {
    Write(Draft),
    /// Appends several steps at once. A step with a number is based on its row as it was that many
    /// changes ago.
    Batch(Vec<(Draft, Option<usize>)>),
    Operate(Operation, Draft),
    SplitPlan(Vec<Draft>),
    Compact,
    Rebuild,
    Reopen,
    Backup,
    /// Continues from one of the backups, or from a copy of the current table.
    Restore(Index),
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Assign,
    Transfer,
    Unload,
    Split,
}

const OPERATIONS: &[Operation] = &[
    Operation::Assign,
    Operation::Transfer,
    Operation::Unload,
    Operation::Split,
];

/// The random choices for one transition.
#[derive(Clone, Debug)]
struct Draft {
    bundle: Index,
    /// The author of the change, or `None` for a change that the leader forces.
    author: Option<BrokerId>,
    state: State,
    to: BrokerId,
    is_unload: bool,
    /// Whether the draft is replaced by the usual next step. Most random transitions are invalid.
    is_guided: bool,
}

prop_compose! {
    fn drafts()(
        bundle in any::<Index>(),
        author in proptest::option::weighted(0.8, select(BROKERS)),
        state in select(State::ALL.to_vec()),
        to in select(BROKERS),
        is_unload in any::<bool>(),
        is_guided in any::<bool>(),
    ) -> Draft {
        Draft { bundle, author: author.map(broker), state, to: broker(to), is_unload, is_guided }
    }
}

impl Draft {
    fn guide(&mut self, current: &Bundle) {
        let holder = current.holder.as_ref().map(|(name, _)| broker(name));
        let destination = current.to.as_deref().map(broker);
        self.state = match current.state {
            State::Assigning => State::Owned,
            State::Owned if self.state >= State::Splitting => State::Splitting,
            State::Owned => State::Releasing,
            State::Releasing if destination.is_none() => State::Free,
            State::Splitting => State::Deleted,
            State::Deleted => State::Init,
            _ => State::Assigning,
        };
        if let Some(destination) = destination {
            self.to = destination;
        }
        let author = holder.unwrap_or_else(|| self.to.clone());
        self.author = (self.state != State::Init).then_some(author);
    }

    /// Returns this transition as an argument for the `OwnershipLog`.
    fn next_state<'a>(&'a self, at: &'a Cuts) -> NextState<'a> {
        let to = &self.to;
        match self.state {
            State::Init => NextState::Init,
            State::Free => NextState::Free,
            State::Assigning => NextState::Assigning { to },
            State::Owned => NextState::Owned,
            State::Releasing => NextState::Releasing {
                to: (!self.is_unload).then_some(to),
            },
            State::Splitting => NextState::Splitting { at },
            State::Deleted => NextState::Deleted,
        }
    }

    /// Returns this transition as a record for the model, or `None` if it removes the row.
    fn record(&self, author: &str, source: &str, at: &Cuts) -> Option<Record> {
        let to = self.to.as_str();
        Some(match self.state {
            State::Init => return None,
            State::Free => free(),
            State::Assigning => assigning(to),
            State::Owned => owned(author),
            State::Releasing => releasing(source, (!self.is_unload).then_some(to)),
            State::Splitting => splitting(Some(source), at.as_slice()),
            State::Deleted => Record::Deleted,
        })
    }
}

fn halves(id: &BundleId) -> Cuts {
    Cuts::even(id.range(), 2).unwrap()
}

/// Returns the log's rows in the form of the model, in which every broker has session 1.
fn rows(log: &OwnershipLog) -> BTreeMap<BundleId, Bundle> {
    let mut bundles = Model::from_table(log.view()).bundles;
    for (_, session) in bundles.values_mut().flat_map(|bundle| &mut bundle.holder) {
        *session = 1;
    }
    bundles
}

/// Makes each call on a log and on the model, and compares the results.
#[derive(Default)]
struct Checker {
    model: Model,
    /// The versions that each row had before its current one, oldest first.
    old_versions: BTreeMap<BundleId, Vec<u64>>,
    /// The states that were reached, the reasons for rejections, and the results of operations.
    outcomes: BTreeSet<String>,
    /// The tokens after the last action, and the highest so far, even in a history that was lost.
    fences: BTreeMap<BundleId, u64>,
    highest_fence: u64,
}

impl Checker {
    /// Checks that each fencing token of the last action exceeds all earlier ones.
    fn check_fences(&mut self, log: &OwnershipLog) {
        let earlier = std::mem::take(&mut self.fences);
        let highest = self.highest_fence;
        for (id, row) in log
            .view()
            .rows()
            .filter(|(_, row)| row.record.state().is_active())
        {
            let fence = row.fence.get();
            assert!(
                earlier.get(id) == Some(&fence) || fence > highest,
                "{id}: {fence} follows {highest}"
            );
            self.fences.insert(id.clone(), fence);
            self.highest_fence = self.highest_fence.max(fence);
        }
    }

    /// Returns to the model of a backup. Only versions and tokens may differ, and all tokens count
    /// as newly issued.
    fn restore(&mut self, log: &OwnershipLog, backup: Model) {
        self.model = backup;
        self.fences.clear();
        for (id, bundle) in self
            .model
            .bundles
            .iter_mut()
            .filter(|(_, it)| it.state.is_active())
        {
            let row = log.view().get(id).unwrap();
            (bundle.version, bundle.fence) = (row.version.get(), row.fence.get());
            self.outcomes.insert(format!("{} restored", bundle.state));
        }
    }

    fn write(&mut self, log: &mut OwnershipLog, mut draft: Draft) {
        let id = &self.choose_bundle(&mut draft);
        let at = halves(id);
        let next = draft.next_state(&at);
        let end = log.view().next().get();
        let (verdict, position) = match &draft.author {
            Some(author) => (log.append(author, id, next), end),
            // The leader's registration and election come first.
            None => (log.force(id, next), end + 2),
        };
        assert!(log.view().next().get() > position, "nothing was written");
        let expected = self.apply(position, id, &draft, None);
        assert_eq!(
            verdict.unwrap().as_ref().err().map(reason_of),
            expected.err(),
            "{draft:?}"
        );
    }

    fn write_batch(&mut self, log: &mut OwnershipLog, drafts: Vec<(Draft, Option<usize>)>) {
        let mut requests = Vec::new();
        let mut expected = Vec::new();
        for (position, (mut draft, age)) in (log.view().next().get()..).zip(drafts) {
            let id = self.choose_bundle(&mut draft);
            draft.author.get_or_insert_with(|| broker("a"));
            let older = self.old_versions.get(&id).into_iter().flatten().copied();
            let version = age.and_then(|age| older.chain([self.version(&id)]).nth_back(age));
            expected.push(self.apply(position, &id, &draft, version).err());
            requests.push((halves(&id), id, draft, version));
        }
        let steps = requests.iter().map(|(at, id, draft, version)| {
            let step = Step::new(draft.author.as_ref().unwrap(), id, draft.next_state(at));
            version.map_or(step, |version| step.based_on(Position::new(version)))
        });
        let verdicts = log.append_batch(steps).unwrap().into_iter();
        let reasons = verdicts.map(|verdict| Some(reason_of(&verdict.err()?.rejection)));
        assert_eq!(Vec::from_iter(reasons), expected, "{requests:?}");
    }

    fn operate(&mut self, log: &mut OwnershipLog, operation: Operation, mut draft: Draft) {
        use State::{Assigning, Deleted, Free, Owned, Releasing, Splitting};

        // Few bundles are free, so a guided assignment looks for one.
        let needs_free = draft.is_guided && matches!(operation, Operation::Assign);
        let mut bundles = self.model.bundles.iter();
        let id = &match bundles.find(|(_, row)| needs_free && row.state == Free) {
            Some((id, _)) => id.clone(),
            None => self.choose_bundle(&mut draft),
        };
        let current = self.model.bundles.get(id);
        let holder = current.and_then(|current| current.holder.as_ref());
        let owner = holder.map(|(name, _)| broker(name));
        let to = &draft.to.clone();
        let steps = match (operation, current.map(|current| current.state), &owner) {
            (Operation::Assign, Some(Free), _) => vec![(to, Assigning), (to, Owned)],
            (Operation::Transfer, Some(Owned), Some(owner)) if owner != to => {
                vec![(owner, Releasing), (owner, Assigning), (to, Owned)]
            }
            (Operation::Unload, Some(Owned), Some(owner)) => {
                vec![(owner, Releasing), (owner, Free)]
            }
            (Operation::Split, Some(Owned), Some(owner)) => {
                vec![(owner, Splitting), (owner, Deleted)]
            }
            _ => Vec::new(),
        };

        let end = log.view().next().get();
        let result = match operation {
            Operation::Assign => log.assign(id, to),
            Operation::Transfer => log.transfer(id, to),
            Operation::Unload => log.unload(id),
            Operation::Split => log.split(id, 2).map(drop),
        };
        let outcome = match result {
            Ok(()) if !steps.is_empty() => "done",
            Err(Error::InvalidStep(_)) if steps.is_empty() => "refused",
            other => panic!("{operation:?} of {current:?} gives {other:?}"),
        };
        self.outcomes.insert(format!("{operation:?} {outcome}"));
        assert_eq!(log.view().next().get(), end + steps.len() as u64);

        draft.is_unload = matches!(operation, Operation::Unload);
        for (position, (author, state)) in (end..).zip(steps) {
            draft.author = Some(author.clone());
            draft.state = state;
            self.apply(position, id, &draft, None).unwrap();
        }
    }

    /// Carries out a plan of splits on the log and the model. A guided draft splits an owned bundle
    /// in the name of its owner. Most others make the plan stale.
    fn carry_out_splits(&mut self, log: &mut OwnershipLog, drafts: Vec<Draft>) {
        let owned = self
            .model
            .bundles
            .iter()
            .filter(|(_, row)| row.state == State::Owned);
        let mut owners: BTreeMap<_, _> = owned
            .map(|(id, row)| (id.clone(), broker(&row.holder.as_ref().unwrap().0)))
            .collect();
        let mut is_stale = false;
        let mut splits = Vec::new();
        for mut draft in drafts {
            let (id, owner) = if draft.is_guided && !owners.is_empty() {
                draft.bundle.get(&Vec::from_iter(owners.clone())).clone()
            } else {
                (self.choose_bundle(&mut draft), draft.to.clone())
            };
            is_stale |= owners.remove(&id).as_ref() != Some(&owner);
            splits.push((id, owner, draft));
        }

        let mut position = log.view().next().get();
        let plan = split_plan(splits.iter().map(|(id, owner, _)| (id, owner, halves(id))));
        let outcome = match log.carry_out_splits(&plan) {
            Ok(()) if !is_stale => "done",
            Err(Error::StalePlan { .. }) if is_stale => "refused",
            other => panic!("{plan:?} gives {other:?}"),
        };
        self.outcomes
            .insert(format!("{} splits {outcome}", splits.len()));
        if !is_stale {
            for (id, owner, mut draft) in splits {
                draft.author = Some(owner);
                for state in [State::Splitting, State::Deleted] {
                    draft.state = state;
                    self.apply(position, &id, &draft, None).unwrap();
                    position += 1;
                }
            }
        }
        assert_eq!(log.view().next().get(), position);
    }

    /// Returns the bundle of a draft, and adapts a guided draft to its state.
    fn choose_bundle(&self, draft: &mut Draft) -> BundleId {
        let mut bundles: Vec<_> = self.model.bundles.keys().cloned().collect();
        bundles.push(bundle(7, 77)); // It never exists.
        let id = draft.bundle.get(&bundles);
        if let Some(current) = self.model.bundles.get(id).filter(|_| draft.is_guided) {
            draft.guide(current);
        }
        id.clone()
    }

    fn version(&self, id: &BundleId) -> u64 {
        self.model.bundles.get(id).map_or(0, |row| row.version)
    }

    /// Applies one transition to the model.
    fn apply(
        &mut self,
        position: u64,
        id: &BundleId,
        draft: &Draft,
        based_on: Option<u64>,
    ) -> Result<(), Reason> {
        let author = format!("{}1", draft.author.as_ref().map_or("l", BrokerId::as_str));
        let holder = self
            .model
            .bundles
            .get(id)
            .and_then(|current| current.holder.as_ref());
        let source = holder.map_or(author.clone(), |(name, _)| format!("{name}1"));
        let record = draft.record(&author, &source, &halves(id));
        let version = self.version(id);
        let body = Body::Changes(vec![change(id, based_on.unwrap_or(version), record)]);
        let epoch = draft.author.is_none().then_some(1);

        let verdict = self.model.apply(position, &entry(&author, epoch, body));
        if verdict.is_ok() {
            self.old_versions
                .entry(id.clone())
                .or_default()
                .push(version);
        }
        self.outcomes
            .insert(verdict.map_or_else(str::to_owned, |()| draft.state.to_string()));
        verdict
    }
}

fn restore_files(backup: &Table, directory: &Path, next: Position) {
    let storage = Arc::new(FsStorage::create(directory).unwrap());
    let sink = create_log(storage, LogId::new(7), next, backup.facts().epoch);
    backup.save(sink.unwrap(), next).unwrap();
}

/// Checks one history, and returns its outcomes.
fn run(store: Store, actions: Vec<Action>) -> BTreeSet<String> {
    let mut directory = tempfile::tempdir().unwrap();
    let mut checker = Checker::default();
    if store == Store::FilesOfBrokers {
        let raise = Body::RaiseRules { version: 2 };
        super::write_in_new_session(directory.path(), "l", Some(1), raise);
        checker.model.is_version_2 = true;
    }
    let (sender, changes) = mpsc::channel();
    let open = |directory: &Path| {
        let mut log = match store {
            Store::Memory => OwnershipLog::memory(),
            _ => OwnershipLog::open(directory).unwrap(),
        };
        let sender = sender.clone();
        log.listen(move |change| sender.send(change.clone()).unwrap());
        log
    };
    let mut log = open(directory.path());
    let creation = entry("l1", None, create("t/n", &[MIDDLE], 0));
    checker
        .model
        .apply(log.view().next().get(), &creation)
        .unwrap();
    log.ensure_namespace(&namespace("t/n"), Cuts::bundles(2))
        .unwrap();

    let mut backups = Vec::new();
    let mut mirror = BTreeMap::new();
    for action in actions {
        match action {
            Action::Write(draft) => checker.write(&mut log, draft),
            Action::Batch(drafts) => checker.write_batch(&mut log, drafts),
            Action::Operate(operation, draft) => checker.operate(&mut log, operation, draft),
            Action::SplitPlan(drafts) => checker.carry_out_splits(&mut log, drafts),
            Action::Compact => assert_eq!(
                log.compact().unwrap().rows_after,
                checker.model.bundles.len() as u64
            ),
            Action::Reopen if store != Store::Memory => {
                drop(log);
                log = open(directory.path());
            }
            Action::Backup => backups.push((log.view().clone(), checker.model.clone())),
            Action::Restore(index) if store != Store::Memory => {
                backups.push((log.view().clone(), checker.model.clone()));
                let (table, model) = index.get(&backups);
                let next = log.view().next();
                drop(log);
                directory = tempfile::tempdir().unwrap();
                restore_files(table, directory.path(), next);
                log = open(directory.path());
                checker.restore(&log, model.clone());
                mirror = log
                    .view()
                    .rows()
                    .map(|(id, row)| (id.clone(), row.clone()))
                    .collect();
                changes.try_iter().for_each(drop);
            }
            Action::Reopen | Action::Rebuild | Action::Restore(_) => log.rebuild().unwrap(),
        }
        checker.check_fences(&log);
        assert_eq!(rows(&log), checker.model.bundles);
        assert_eq!(Model::from_table(log.view()).offers, checker.model.offers);

        for change in changes.try_iter() {
            assert_eq!(mirror.remove(&change.bundle), change.before);
            mirror.extend(change.after.map(|row| (change.bundle, row)));
        }
        assert_eq!(BTreeMap::from_iter(&mirror), log.view().rows().collect());
    }
    checker.outcomes
}

fn check_random_histories(store: Store) {
    let age = proptest::option::of(0..3_usize);
    let operation = (select(OPERATIONS), drafts());
    let action = prop_oneof![
        8 => drafts().prop_map(Action::Write),
        2 => vec((drafts(), age), 0..12).prop_map(Action::Batch),
        6 => operation.prop_map(|(operation, draft)| Action::Operate(operation, draft)),
        2 => vec(drafts(), 1..3).prop_map(Action::SplitPlan),
        1 => Just(Action::Compact),
        1 => Just(Action::Rebuild),
        2 => Just(Action::Reopen),
        1 => Just(Action::Backup),
        1 => any::<Index>().prop_map(Action::Restore),
    ];
    let mut runner = TestRunner::new(ProptestConfig {
        rng_seed: RngSeed::Fixed(store as u64),
        failure_persistence: None,
        ..ProptestConfig::with_cases(case_count(128))
    });
    let outcomes = RefCell::new(BTreeSet::new());
    let result = runner.run(&vec(action, 1..120), |actions| {
        outcomes.borrow_mut().extend(run(store, actions));
        Ok(())
    });
    result.unwrap();

    // The histories must reach every state, each kind of rejection, and both results of each operation.
    let reasons = [
        "invalid_transition",
        "wrong_author",
        "terms",
        "overlaps",
        "stale_version",
    ];
    let mut required = Vec::from(reasons.map(str::to_owned));
    required.extend(State::ALL.map(|state| state.to_string()));
    required.extend(["2 splits done", "2 splits refused"].map(str::to_owned));
    for operation in OPERATIONS {
        required.extend(["done", "refused"].map(|outcome| format!("{operation:?} {outcome}")));
    }
    if store != Store::Memory {
        let active = State::ALL.into_iter().filter(|state| state.is_active());
        required.extend(active.map(|state| format!("{state} restored")));
    }
    for outcome in required {
        assert!(
            outcomes.borrow().contains(&outcome),
            "{outcome} never occurred"
        );
    }
}

#[test]
fn log_in_memory_agrees_with_the_model() {
    check_random_histories(Store::Memory);
}

#[test]
fn log_in_files_agrees_with_the_model() {
    check_random_histories(Store::Files);
}

#[test]
fn log_that_brokers_have_used_agrees_with_the_model() {
    check_random_histories(Store::FilesOfBrokers);
}
