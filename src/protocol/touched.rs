//! The bundles that are looked at before a step ends.

use crate::ids::BundleId;

/// Bundles in rounds. A round has those that were added before it, in order and each once.
#[derive(Debug, Default)]
pub(super) struct Touched {
    /// The rest of the present round, the last one first.
    round: Vec<BundleId>,
    added: Vec<BundleId>,
}

impl Touched {
    pub(super) fn insert(&mut self, bundle: BundleId) {
        self.added.push(bundle);
    }

    pub(super) fn extend(&mut self, bundles: impl IntoIterator<Item = BundleId>) {
        self.added.extend(bundles);
    }

    pub(super) fn pop_first(&mut self) -> Option<BundleId> {
        if self.round.is_empty() && !self.added.is_empty() {
            std::mem::swap(&mut self.round, &mut self.added);
            self.round.sort_by(|a, b| b.cmp(a));
            self.round.dedup();
        }
        self.round.pop()
    }
}
