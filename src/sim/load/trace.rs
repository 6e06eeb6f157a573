//! A measured load, as one number for each namespace and step in time.
//!
//! A history of load reports takes hundreds of bytes for each bundle and moment. A trace takes
//! four, and all runs of a comparison share it.

use std::sync::Arc;
use std::time::Duration;

/// A time series of factors by which the load of each synthetic namespace is multiplied.
#[derive(Clone, Debug)]
pub(super) struct LoadTrace {
    pub(super) step: Duration,
    /// A row for each time step, with a load factor for each namespace.
    pub(super) rows: Arc<[Vec<f32>]>,
}

impl LoadTrace {
    /// Returns the load factor at time `at` of the namespace with the index `namespace`. The last
    /// row applies forever. Returns `None` if the trace has no such value, or its step is zero.
    pub(super) fn factor(&self, namespace: usize, at: Duration) -> Option<f64> {
        let index = at.as_nanos().checked_div(self.step.as_nanos())?;
        let row = self.rows.get(usize::try_from(index).unwrap_or(usize::MAX));
        let factor = row.or(self.rows.last())?.get(namespace)?;
        Some(f64::from(*factor))
    }
}
