//! The bundles to check before a step ends, and those that wait for a free slot.

use crate::ids::{BundleId, IdMap};
use std::collections::VecDeque;

/// Bundles in rounds. A round has the bundles that were added before it, in order and each once.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    /// The rest of the current round, in reverse order.
    round: Vec<BundleId>,
    added: Vec<BundleId>,
}

impl Touched {
    pub(crate) fn extend(&mut self, bundles: impl IntoIterator<Item = BundleId>) {
        self.added.extend(bundles);
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.round.is_empty() && self.added.is_empty()
    }

    pub(crate) fn pop_first(&mut self) -> Option<BundleId> {
        if self.round.is_empty() && !self.added.is_empty() {
            std::mem::swap(&mut self.round, &mut self.added);
            self.round.sort_by(|a, b| b.cmp(a));
            self.round.dedup();
        }
        self.round.pop()
    }
}

/// A first-in, first-out queue that holds each bundle at most once.
#[derive(Debug, Default)]
pub(crate) struct WaitList {
    order: VecDeque<BundleId>,
    members: IdMap<BundleId, ()>,
}

impl WaitList {
    pub(crate) fn push(&mut self, bundle: &BundleId) {
        if self.members.insert(bundle.clone(), ()).is_none() {
            self.order.push_back(bundle.clone());
        }
    }

    pub(crate) fn pop(&mut self) -> Option<BundleId> {
        let bundle = self.order.pop_front()?;
        self.members.remove(&bundle);
        Some(bundle)
    }
}
