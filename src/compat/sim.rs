//! The old names of the simulator's renamed functions.

use crate::sim::load::SyntheticCluster;
use crate::sim::scenario::{Error, Scenario};
use crate::sim::{Failure, SimulatedCluster};
use std::time::Duration;

impl SimulatedCluster {
    #[deprecated(note = "renamed to `quiesce`")]
    #[doc(hidden)]
    pub fn come_to_rest(&mut self) -> Result<(), Box<Failure>> {
        self.quiesce()
    }

    #[deprecated(note = "renamed to `quiet_limit`")]
    #[doc(hidden)]
    #[must_use]
    pub fn rest_bound(&self) -> Duration {
        self.quiet_limit()
    }
}

impl Scenario {
    #[deprecated(note = "renamed to `synthetic`")]
    #[doc(hidden)]
    pub fn described(cluster: &SyntheticCluster) -> Result<Self, Error> {
        Self::synthetic(cluster)
    }
}
