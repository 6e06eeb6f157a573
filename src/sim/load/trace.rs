//! A measured load, as one number for each namespace and step in time.
//!
//! A history of load reports takes hundreds of bytes for each bundle and moment. A trace takes
//! four, and all runs of a comparison share it.

use std::sync::Arc;
use std::time::Duration;

/// The factors of the described namespaces' loads over time.
#[derive(Clone, Debug)]
pub(super) struct LoadTrace {
    pub(super) step: Duration,
    /// A row for each step, with a factor for each namespace.
    pub(super) rows: Arc<[Vec<f32>]>,
}

impl LoadTrace {
    /// The last row holds forever.
    pub(super) fn factor(&self, namespace: usize, at: Duration) -> Option<f64> {
        let index = at.as_nanos().checked_div(self.step.as_nanos())?;
        let row = self.rows.get(usize::try_from(index).unwrap_or(usize::MAX));
        let factor = row.or(self.rows.last())?.get(namespace)?;
        Some(f64::from(*factor))
    }
}
