//! Checks invariant I4: the fencing tokens of a key's successive owners increase, so that storage
//! can reject former owners.

use super::Violation;
use super::key_map::{overlapping, overwrite};
use crate::ids::{BundleId, Fence, Holder, KeyRange, Namespace};
use crate::state::{Row, State};
use crate::table::Applied;
use std::collections::BTreeMap;

/// Tracks the latest owner and fencing token of each key range, to check that tokens increase.
#[derive(Debug, Default)]
pub(in crate::sim) struct Fences {
    owners: BTreeMap<BundleId, (Fence, Holder)>,
    /// The latest fencing token of each key range. This includes bundles that are still being
    /// assigned, because a broker acquires a bundle before it owns it.
    newest: BTreeMap<BundleId, Fence>,
}

fn owner_of(row: &Row) -> Option<(&Holder, Fence)> {
    let serves = matches!(row.record.state(), State::Owned | State::Splitting);
    Some((row.record.holder().filter(|_| serves)?, row.fence))
}

impl Fences {
    /// Checks that each new owner in a log entry has a higher fencing token than the previous
    /// owners of its keys.
    pub(in crate::sim) fn check_entry(&mut self, applied: &Applied) -> Result<(), Violation> {
        for change in applied.outcome.iter().flatten() {
            let Some(row) = &change.after else { continue };
            if row.fence != Fence::default() {
                overwrite(&mut self.newest, &change.bundle, row.fence);
            }
            // After the log has lost its tail, a row may still name an owner that has been
            // replaced.
            let is_new = change.before.as_ref().and_then(owner_of) != owner_of(row);
            if let Some((holder, _)) = owner_of(row).filter(|_| is_new) {
                self.own(&change.bundle, holder, row.fence)?;
            }
        }
        Ok(())
    }

    fn own(&mut self, bundle: &BundleId, holder: &Holder, fence: Fence) -> Result<(), Violation> {
        let owner = (fence, holder.clone());
        if self.owners.get(bundle) == Some(&owner) {
            return Ok(());
        }
        let not_lower = overlapping(&self.owners, bundle).find(|(_, owner)| owner.0 >= fence);
        if let Some((_, (earlier, before))) = not_lower {
            return Err(Violation::FenceNotAbove {
                holder: holder.clone(),
                bundle: bundle.clone(),
                fence,
                before: before.clone(),
                earlier: *earlier,
            });
        }
        overwrite(&mut self.owners, bundle, owner);
        Ok(())
    }

    /// Returns whether `fence` is outdated, because the key has since been owned or assigned with a
    /// higher fencing token.
    pub(in crate::sim) fn is_former(&self, namespace: &Namespace, key: u32, fence: Fence) -> bool {
        KeyRange::new(key, key.saturating_add(1)).is_ok_and(|range| {
            let key = BundleId::new(namespace.clone(), range);
            overlapping(&self.newest, &key).any(|(_, newer)| *newer > fence)
        })
    }
}
