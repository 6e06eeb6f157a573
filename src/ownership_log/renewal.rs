//! Finds the fencing tokens that a restored log has to renew, without I/O.
//!
//! The original log may have moved a bundle after the backup, so storage may have seen a higher
//! token than that of the restored owner. Every token below the new log's first position is therefore
//! replaced, by ordinary transitions that readers of every release accept. The table itself shows
//! what is left to do, so a renewal continues after a crash or a refused write.
//!
//! Owners, states, offers of transfers and operators' waiting commands stay. As in the restart of a
//! broker, the offer of a merge and a bundle's failed attempts do not, and a split that is taken over
//! twice counts as a failed attempt. An assignment in a namespace that is being deleted cannot be made
//! again, so its bundle becomes free.

use crate::ids::{BundleId, Position};
use crate::state::{Record, State};
use crate::table::{Destination, Table};

/// The maximum number of bundles whose fencing tokens are renewed in one write. Even with the
/// longest names, their entries fit into one frame, so a crash cannot separate the entries of one
/// bundle.
const BATCH_BUNDLES_MAX: usize = 500;

/// The bundles whose fencing tokens were issued before the log was restored, and must be renewed.
pub(super) struct Renewal {
    /// The bundles that are being split, which are renewed separately. Each needs only one entry,
    /// but that can be so large that another bundle's entries would no longer fit into the same
    /// atomic write.
    splitting: Vec<BundleId>,
    others: Vec<BundleId>,
}

impl Renewal {
    /// Finds the bundles with a fencing token below `start` that a broker holds, or would get by
    /// confirming an assignment.
    pub(super) fn find(table: &Table, start: Position) -> Self {
        let names_broker = |record: &Record| match record {
            Record::Assigning { destination } => {
                Destination::from_name(destination).broker().is_some()
            }
            _ => record.holder().is_some(),
        };
        let (splitting, others) = table
            .rows()
            .filter(|(_, row)| row.chosen_at() < start && names_broker(&row.record))
            .map(|(bundle, _)| bundle.clone())
            .partition(|bundle| table.state(bundle) == State::Splitting);
        Self { splitting, others }
    }

    /// Returns the bundles to renew, in groups that each make one write.
    pub(super) fn batches(&self) -> impl Iterator<Item = &[BundleId]> {
        let groups = [&self.others, &self.splitting].into_iter();
        groups.flat_map(|bundles| bundles.chunks(BATCH_BUNDLES_MAX))
    }
}
