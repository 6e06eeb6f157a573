//! A batch of an `OwnershipLog` gets the same verdicts as its steps get one at a time, and leaves the
//! same table. This is part of the target [`ownership_log`](super::ownership_log).
//!
//! Batches are short, so that many name each bundle once and skip the overlay. Others repeat a bundle,
//! or name the children of a split that they finish.

use super::bytes::Bytes;
use crate::fixtures::{broker, namespace};
use deedbook::ownership_log::Step;
use deedbook::state::{Record, State};
use deedbook::{BrokerId, BundleId, Cuts, NextState, OwnershipLog, Position, TableView};
use std::cmp::Reverse;

/// The most batches that one input runs.
const BATCHES_MAX: usize = 32;

/// Runs the batches that `data` describes.
pub fn check(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let [mut batched, mut single] = [(); 2].map(|()| {
        let mut log = OwnershipLog::memory();
        log.ensure_namespace(&namespace("t/n"), Cuts::bundles(2))
            .unwrap();
        log
    });
    for _ in 0..BATCHES_MAX {
        if bytes.is_empty() {
            break;
        }
        let mut drafts = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..bytes.pick(&[2, 2, 3, 8]) {
            let draft = Draft::new(single.view(), &mut bytes);
            expected.extend(single.append_batch([draft.step()]).unwrap());
            drafts.push(draft);
        }
        let verdicts = batched.append_batch(drafts.iter().map(Draft::step));
        assert_eq!(verdicts.unwrap(), expected, "{drafts:?}");
    }
    batched.rebuild().unwrap();
    assert_eq!(batched.view().digest(), single.view().digest());
}

/// The parts of a step.
#[derive(Debug)]
struct Draft {
    bundle: BundleId,
    author: BrokerId,
    state: State,
    to: BrokerId,
    is_unload: bool,
    cuts: Cuts,
    based_on: Option<Position>,
}

impl Draft {
    fn new(table: &TableView, bytes: &mut Bytes<'_>) -> Self {
        // Steps can only depend on each other if they often take the rows that have just changed.
        let mut rows = Vec::from_iter(table.rows());
        rows.sort_by_key(|(_, row)| (Reverse(row.version), row.record == Record::Deleted));
        rows.truncate(bytes.pick(&[2, 1, 1, usize::MAX]));
        let (bundle, row) = bytes.pick(&rows);
        let mut any_broker = || broker(bytes.pick(&["a", "b", "c"]));
        let mut draft = Self {
            bundle: bundle.clone(),
            author: any_broker(),
            to: any_broker(),
            state: bytes.pick(&State::ALL),
            is_unload: bytes.pick(&[false, true]),
            cuts: Cuts::even(bundle.range(), 2).or(Cuts::bundles(2)).unwrap(),
            based_on: bytes.pick(&[
                None,
                None,
                None,
                Some(row.version),
                Some(row.version.previous()),
            ]),
        };
        match bytes.below(8) {
            0 => {}
            // This child may not exist yet.
            1 if draft.cuts.divide(bundle.range()) => {
                draft.bundle = bundle.children(&draft.cuts).next().unwrap();
            }
            _ => draft.follow(&row.record),
        }
        draft
    }

    /// Turns this draft into the usual next step after `record`, because most random steps are
    /// invalid.
    fn follow(&mut self, record: &Record) {
        if let Some(destination) = record.destination() {
            self.to = destination.clone();
        }
        self.author = record.holder().map_or(&self.to, |it| &it.broker).clone();
        self.state = match record.state() {
            State::Assigning => State::Owned,
            State::Owned if self.state >= State::Owned => State::Splitting,
            State::Owned => State::Releasing,
            State::Releasing if record.destination().is_none() => State::Free,
            State::Splitting => State::Deleted,
            State::Deleted => State::Init,
            _ => State::Assigning,
        };
    }

    fn step(&self) -> Step<'_> {
        let to = &self.to;
        let next = match self.state {
            State::Init => NextState::Init,
            State::Free => NextState::Free,
            State::Assigning => NextState::Assigning { to },
            State::Owned => NextState::Owned,
            State::Releasing => NextState::Releasing {
                to: (!self.is_unload).then_some(to),
            },
            State::Splitting => NextState::Splitting { at: &self.cuts },
            State::Deleted => NextState::Deleted,
        };
        let step = Step::new(&self.author, &self.bundle, next);
        self.based_on.map_or(step, |version| step.based_on(version))
    }
}
