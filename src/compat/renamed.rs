//! The old names of renamed functions. Renamed types are deprecated re-exports in their modules.

use crate::ids::{BundleId, Epoch, LogId, Position};
use crate::log::file::repair::create_log;
use crate::log::{SnapshotError, SnapshotSink};
use crate::planner::{BundleOutcome, ClusterLoad, Plan};
use crate::storage::Storage;
use std::sync::Arc;

#[deprecated(note = "renamed to `create_log`")]
#[doc(hidden)]
pub fn found_log(
    target: Arc<dyn Storage>,
    log: LogId,
    next: Position,
    epoch: Epoch,
) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
    create_log(target, log, next, epoch)
}

impl Plan {
    #[deprecated(note = "renamed to `outcome`")]
    #[doc(hidden)]
    #[must_use]
    pub fn fate<'p>(&'p self, bundle: &BundleId, load: &'p ClusterLoad) -> BundleOutcome<'p> {
        self.outcome(bundle, load)
    }
}
