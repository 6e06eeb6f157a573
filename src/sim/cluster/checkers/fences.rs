//! I4: the fences of a key's successive owners grow, so that storage can refuse former owners.

use super::Violation;
use super::key_map::{overlapping, overwrite};
use crate::ids::{BundleId, Fence, Holder, KeyRange, Namespace};
use crate::state::{Row, State};
use crate::table::Applied;
use std::collections::BTreeMap;

/// The last owner of each part of a key space, and the last fence.
#[derive(Debug, Default)]
pub(in crate::sim) struct Fences {
    owners: BTreeMap<BundleId, (Fence, Holder)>,
    /// Includes assigned bundles, which their brokers acquire before they own them.
    newest: BTreeMap<BundleId, Fence>,
}

fn owner_of(row: &Row) -> Option<(&Holder, Fence)> {
    let serves = matches!(row.record.state(), State::Owned | State::Splitting);
    Some((row.record.holder().filter(|_| serves)?, row.fence))
}

impl Fences {
    /// Checks an entry of the history: the new owner of keys has a higher fence than the one
    /// before.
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

    /// Whether the key was owned or assigned with a higher fence.
    pub(in crate::sim) fn is_former(&self, namespace: &Namespace, key: u32, fence: Fence) -> bool {
        KeyRange::new(key, key.saturating_add(1)).is_ok_and(|range| {
            let key = BundleId::new(namespace.clone(), range);
            overlapping(&self.newest, &key).any(|(_, newer)| *newer > fence)
        })
    }
}
