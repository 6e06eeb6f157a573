//! The settings of the global planner.

use crate::planner::{Error, avg};
use serde::{Deserialize, Serialize};

/// The settings of the global planner.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The settings of the `avg` strategy, which decides when to act, and whose plan sets the
    /// minimum quality. That strategy always runs in safe mode here. Its `explain_bundles` also
    /// applies to the global plan. Default: [`avg::Config::default()`].
    pub avg: avg::Config,
    /// The maximum number of moves per round. Default: 1000.
    pub moves_max: usize,
    /// A broker sheds nothing if its score is at most this many points above the level of an even
    /// cluster. Default: 5.
    pub tolerance_points: f64,
    /// The budget of the search, as a number of evaluated moves. Unlike a time limit, this lets
    /// every machine find the same plan. Default: 500,000.
    pub steps_max: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            avg: avg::Config::default(),
            moves_max: 1000,
            tolerance_points: 5.0,
            steps_max: 500_000,
        }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] for the first number that is negative or not finite.
    pub fn check(&self) -> Result<(), Error> {
        self.avg.check()?;
        Error::check_non_negative([("tolerance_points", self.tolerance_points)])
    }
}
