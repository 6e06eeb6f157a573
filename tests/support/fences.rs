//! Checks invariant I4 for each change.

use deedbook::ids::{BundleId, Fence, Holder};
use deedbook::table::RowChange;

/// Invariant I4: each earlier holder of a key got a lower fence.
#[derive(Default)]
pub(crate) struct Fences {
    issued: Vec<(BundleId, Holder, Fence)>,
}

impl Fences {
    pub(crate) fn check(&mut self, changes: &[RowChange]) {
        for change in changes {
            let Some(row) = &change.after else { continue };
            let Some(holder) = row.record.holder() else {
                continue;
            };
            for (bundle, former, fence) in &self.issued {
                let same = former == holder && *fence == row.fence;
                if bundle.overlaps(&change.bundle) && !same {
                    assert!(
                        *fence < row.fence,
                        "{former} and then {holder} on {}",
                        change.bundle
                    );
                }
            }
            self.issued
                .push((change.bundle.clone(), holder.clone(), row.fence));
        }
    }
}
