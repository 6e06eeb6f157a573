//! The limit on what the load reports of one cluster may contain together.

use deedbook::pulsar::reports::{BROKERS_MAX, CLUSTER_BUNDLES_MAX, Error, Reading};

/// Counts the load reports, bundles and notes that are kept in memory, so that many small files
/// cannot exhaust it.
#[derive(Debug, Default)]
pub(super) struct Size {
    reports: usize,
    bundles: usize,
    notes: usize,
}

impl Size {
    /// Counts one more report, or names the limit that it exceeds.
    pub(super) fn add(&mut self, reading: &Reading) -> Result<(), String> {
        let max = CLUSTER_BUNDLES_MAX;
        self.reports += 1;
        self.bundles += reading.report.bundles.len();
        self.notes += reading.notes.len();
        if self.reports > BROKERS_MAX {
            Err(Error::TooManyBrokers { max: BROKERS_MAX }.to_string())
        } else if self.bundles > max {
            Err(Error::TooManyBundlesInCluster { max }.to_string())
        } else if self.notes > max {
            Err(Error::TooManyNotes { max }.to_string())
        } else {
            Ok(())
        }
    }
}
