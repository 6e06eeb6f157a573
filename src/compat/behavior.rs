//! How the brokers of earlier releases behaved.

use crate::protocol::Behavior;

impl Behavior {
    /// The behavior of release 0.2.0, on which programs that call `Channel::builder` rely.
    pub(crate) const LEGACY: Self = Self {
        keeps_bundles_wanted: false,
        serves_as_last_resort: false,
        cancels_overdue_hooks: false,
        reports_unfinished_releases: false,
        declines_forbidden_bundles: false,
        waits_after_restart: false,
        has_witness_by_default: false,
    };
}
