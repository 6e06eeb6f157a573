//! Runs a scenario on a simulated cluster whose brokers use the real protocol and log.

use super::real_brokers::{Error, RealBrokers};
use super::results::{Ending, Round};
use super::round_loop::RoundLoop;
use crate::clock::Clock;
use crate::log::MemberLog;
use crate::planner::Shedder;
use crate::sim::measures::History;
use crate::sim::scenario::Scenario;
use std::sync::Arc;

/// A full run of a scenario: the brokers run their real protocol over a real log, in virtual time.
#[derive(Debug)]
pub struct ClusterRun {
    rounds: RoundLoop<RealBrokers>,
}

impl ClusterRun {
    /// Starts the cluster and gives every bundle to its owner; no round has run yet.
    ///
    /// # Errors
    ///
    /// [`Error`] if the scenario is inconsistent or the cluster does not settle.
    pub fn start(
        scenario: Scenario,
        shedder: Box<dyn Shedder>,
        make_log: impl FnOnce(Arc<dyn Clock>) -> Arc<dyn MemberLog> + 'static,
    ) -> Result<Self, Error> {
        scenario.check()?;
        let brokers = RealBrokers::start(&scenario, &*shedder, make_log)?;
        let rounds = RoundLoop::start(scenario, shedder, brokers)?;
        Ok(Self { rounds })
    }

    /// Runs the next balancing round and returns its results, or `None` if the scenario has ended.
    ///
    /// # Errors
    ///
    /// [`Error`] if the cluster breaks an invariant or does not settle.
    pub fn next_round(&mut self) -> Result<Option<Round>, Error> {
        let before = self.rounds.brokers.compacted().is_some();
        let round = self.rounds.next_round()?;
        let compacted = self.rounds.brokers.compacted().filter(|_| !before);
        Ok(round.map(|round| Round {
            compacted: compacted.cloned(),
            ..round
        }))
    }

    /// Returns the scenario's maximum number of rounds. The run may end earlier.
    #[must_use]
    pub fn rounds_max(&self) -> u32 {
        self.rounds.rounds_max()
    }

    /// Returns the history of the rounds so far, from which measures are computed.
    #[must_use]
    pub const fn history(&self) -> &History {
        self.rounds.recorder.history()
    }

    /// Lets the cluster settle, compacts the log once more, and rebuilds ownership twice: from the
    /// whole history, and from the snapshot.
    ///
    /// # Errors
    ///
    /// [`Error`] if the cluster breaks an invariant or does not settle, or its log cannot be read.
    pub fn finish(self) -> Result<Ending, Error> {
        let RoundLoop {
            brokers, mut loads, ..
        } = self.rounds;
        brokers.finish(|brokers| loads.known(brokers))
    }
}
