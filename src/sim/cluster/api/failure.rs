//! A run that broke an invariant: what happened, and how to repeat it.

use crate::clock::Tick;
use crate::sim::cluster::checkers::Violation;
use std::fmt;
use std::time::Duration;

/// The error of a simulation that violated an invariant, with its trace and what is needed to
/// reproduce it.
#[derive(Clone)]
pub struct Failure {
    /// The seed of the run.
    pub seed: u64,
    /// The number of events that the simulation had processed when the failure was reported.
    pub step: u64,
    /// When the failure was noticed, in virtual time.
    pub at: Tick,
    /// The invariant that does not hold.
    pub violation: Violation,
    /// The command that reproduces the run, if one was set on the builder.
    pub repeat: Option<String>,
    /// The last lines of the trace.
    pub trace: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.trace {
            writeln!(f, "{line}")?;
        }
        let at = Duration::from_nanos(self.at.nanos());
        write!(
            f,
            "seed {}, step {}, after {at:?}: {}",
            self.seed, self.step, self.violation
        )?;
        match &self.repeat {
            Some(repeat) => write!(f, "\nto reproduce: {repeat}"),
            None => Ok(()),
        }
    }
}

/// Formats the failure like [`fmt::Display`], so that a test that unwraps prints readable text.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}
