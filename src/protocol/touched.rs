//! The bundles that are looked at before a step ends.

use crate::ids::BundleId;
use crate::table::RowHint;

/// Bundles in rounds. A round has those that were added before it, in order and each once.
#[derive(Debug, Default)]
pub(super) struct Touched {
    /// The rest of the present round, the last one first.
    round: Vec<(BundleId, RowHint)>,
    added: Vec<(BundleId, RowHint)>,
}

impl Touched {
    pub(super) fn insert(&mut self, bundle: BundleId, hint: RowHint) {
        self.added.push((bundle, hint));
    }

    pub(super) fn extend(&mut self, bundles: impl IntoIterator<Item = BundleId>) {
        self.added.extend(
            bundles
                .into_iter()
                .map(|bundle| (bundle, RowHint::default())),
        );
    }

    pub(super) fn pop_first(&mut self) -> Option<(BundleId, RowHint)> {
        if self.round.is_empty() && !self.added.is_empty() {
            std::mem::swap(&mut self.round, &mut self.added);
            self.round.sort_by(|(a, _), (b, _)| b.cmp(a));
            self.round.dedup_by(|(a, _), (b, _)| a == b);
        }
        self.round.pop()
    }
}
