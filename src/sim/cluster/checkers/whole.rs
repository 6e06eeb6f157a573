//! Checks invariant I5: the bundles of a namespace neither overlap nor leave a gap. Deleted bundles
//! do not count.

use super::Violation;
use crate::table::{Applied, Table};

/// Checks that the bundles in the table `whole` neither overlap nor leave a gap, if the applied
/// entry added or removed rows.
pub(in crate::sim) fn check_whole(whole: &Table, applied: &Applied) -> Result<(), Violation> {
    let mut changes = applied.outcome.iter().flatten();
    if !changes.any(|change| change.before.is_none() || change.after.is_none()) {
        return Ok(());
    }
    whole.check_whole().map_err(|error| Violation::NotWhole {
        position: applied.position,
        error,
    })
}
