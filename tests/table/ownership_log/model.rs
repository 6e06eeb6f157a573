//! Compares an `OwnershipLog` with the independent model, which never compacts or reopens.

use crate::support::book::MIDDLE;
use crate::support::cases::case_count;
use crate::support::model::{Bundle, Model, reason_of};
use crate::support::*;
use deedbook::state::{Body, Record, State};
use deedbook::{BrokerId, BundleId, Cuts, NextState, OwnershipLog};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{RngSeed, TestRunner};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;

const BROKERS: &[&str] = &["a", "b", "c"];

#[derive(Clone, Debug)]
enum Step {
    Write(Draft),
    Compact,
    Reopen,
}

/// The random choices for one transition.
#[derive(Clone, Debug)]
struct Draft {
    bundle: Index,
    /// `None` is the leader.
    author: Option<BrokerId>,
    state: State,
    to: BrokerId,
    is_unload: bool,
    /// Most random transitions are invalid, so some are replaced by the usual next step.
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

    /// The transition for the log, and the same one as a record for the model.
    fn spell<'a>(
        &'a self,
        author: &str,
        source: &str,
        at: &'a Cuts,
    ) -> (NextState<'a>, Option<Record>) {
        let to = &self.to;
        let (next, record) = match self.state {
            State::Init => return (NextState::Init, None),
            State::Free => (NextState::Free, free()),
            State::Assigning => (NextState::Assigning { to }, assigning(to.as_str())),
            State::Owned => (NextState::Owned, owned(author)),
            State::Releasing => {
                let to = (!self.is_unload).then_some(to);
                (
                    NextState::Releasing { to },
                    releasing(source, to.map(BrokerId::as_str)),
                )
            }
            State::Splitting => (
                NextState::Splitting { at },
                splitting(Some(source), at.as_slice()),
            ),
            State::Deleted => (NextState::Deleted, Record::Deleted),
        };
        (next, Some(record))
    }
}

/// In the model, every broker has session 1.
fn rows(log: &OwnershipLog) -> BTreeMap<BundleId, Bundle> {
    let mut bundles = Model::from_table(log.view()).bundles;
    for (_, session) in bundles.values_mut().flat_map(|bundle| &mut bundle.holder) {
        *session = 1;
    }
    bundles
}

/// Writes one transition to both, and returns the new state or the reason for its rejection.
fn write(log: &mut OwnershipLog, model: &mut Model, mut draft: Draft) -> String {
    let mut bundles: Vec<_> = model.bundles.keys().cloned().collect();
    bundles.push(bundle(7, 77)); // It never exists.
    let id = draft.bundle.get(&bundles);
    let current = model.bundles.get(id);
    if let Some(current) = current.filter(|_| draft.is_guided) {
        draft.guide(current);
    }
    let author = format!("{}1", draft.author.as_ref().map_or("l", BrokerId::as_str));
    let holder = current.and_then(|current| current.holder.as_ref());
    let source = holder.map_or(author.clone(), |(name, _)| format!("{name}1"));
    let halves = Cuts::even(id.range(), 2).unwrap();
    let (next, record) = draft.spell(&author, &source, &halves);

    let end = log.view().next().get();
    let (verdict, position, epoch) = match &draft.author {
        Some(author) => (log.append(author, id, next), end, None),
        // The leader's registration and election come first.
        None => (log.force(id, next), end + 2, Some(1)),
    };
    assert!(log.view().next().get() > position, "nothing was written");
    let version = current.map_or(0, |current| current.version);
    let body = Body::Changes(vec![change(id, version, record)]);
    let expected = model.apply(position, &entry(&author, epoch, body));
    assert_eq!(
        verdict.unwrap().as_ref().map(|_| ()).map_err(reason_of),
        expected,
        "{draft:?}"
    );
    expected.map_or_else(str::to_owned, |()| draft.state.to_string())
}

fn run(steps: Vec<Step>, outcomes: &mut BTreeSet<String>) {
    let directory = tempfile::tempdir().unwrap();
    let (sender, changes) = mpsc::channel();
    let open = || {
        let mut log = OwnershipLog::open(directory.path()).unwrap();
        let sender = sender.clone();
        log.listen(move |change| sender.send(change.clone()).unwrap());
        log
    };
    let mut log = open();
    let mut model = Model::default();
    let creation = entry("l1", None, create("t/n", &[MIDDLE], 0));
    model.apply(log.view().next().get(), &creation).unwrap();
    log.ensure_namespace(&namespace("t/n"), Some(cuts(&[MIDDLE])))
        .unwrap();

    let mut mirror = BTreeMap::new();
    for step in steps {
        match step {
            Step::Write(draft) => _ = outcomes.insert(write(&mut log, &mut model, draft)),
            Step::Compact => assert_eq!(
                log.compact().unwrap().rows_after,
                model.bundles.len() as u64
            ),
            Step::Reopen => {
                drop(log);
                log = open();
            }
        }
        assert_eq!(rows(&log), model.bundles);

        for change in changes.try_iter() {
            assert_eq!(mirror.remove(&change.bundle), change.before);
            mirror.extend(change.after.map(|row| (change.bundle, row)));
        }
        assert_eq!(BTreeMap::from_iter(&mirror), log.view().rows().collect());
    }
}

#[test]
fn log_and_model_agree_across_compactions_and_reopenings() {
    let step = prop_oneof![
        10 => drafts().prop_map(Step::Write),
        1 => Just(Step::Compact),
        2 => Just(Step::Reopen),
    ];
    let mut runner = TestRunner::new(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::with_cases(case_count(128))
    });
    let outcomes = RefCell::new(BTreeSet::new());
    let result = runner.run(&vec(step, 1..120), |steps| {
        run(steps, &mut outcomes.borrow_mut());
        Ok(())
    });
    result.unwrap();

    // The histories must reach every state and each kind of rejection.
    let states = State::ALL.map(|state| state.to_string());
    let reasons = ["invalid_transition", "wrong_author", "terms", "overlaps"];
    for outcome in states.iter().map(String::as_str).chain(reasons) {
        assert!(
            outcomes.borrow().contains(outcome),
            "{outcome} never occurred"
        );
    }
}
