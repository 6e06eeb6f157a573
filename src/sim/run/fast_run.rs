//! Runs a scenario on the ownership table alone, without protocol or log. Simulating a day of a
//! thousand brokers takes minutes.

use super::fast_brokers::FastBrokers;
use super::real_brokers::{self, RealBrokers};
use super::round_loop::RoundLoop;
use crate::ids::LogId;
use crate::log::MemoryLog;
use crate::planner::{Settings, Shedder};
use crate::sim::measures::{History, Ideal};
use crate::sim::scenario::{Error, Scenario};
use std::sync::Arc;

/// A lightweight run of a scenario, to compare many strategies.
///
/// The leader's balancing loop, the table and its rules are the real ones. Unlike in a
/// [`ClusterRun`](super::ClusterRun), the brokers have no protocol, network or log: a handover
/// takes time, but never fails. A scenario with [slow or faulty hooks](Scenario::add_hooks) needs
/// the protocol, so it runs on a full simulated cluster instead.
#[derive(Debug)]
pub struct FastRun {
    rounds: Rounds,
}

#[derive(Debug)]
enum Rounds {
    Fast(Box<RoundLoop<FastBrokers>>),
    Real(Box<RoundLoop<RealBrokers>>),
}

/// Evaluates `$body` with `$name` bound to the [`RoundLoop`] in either variant of [`Rounds`].
macro_rules! either {
    ($rounds:expr, $name:ident => $body:expr) => {
        match $rounds {
            Rounds::Fast($name) => $body,
            Rounds::Real($name) => $body,
        }
    };
}

impl From<real_brokers::Error> for Error {
    fn from(error: real_brokers::Error) -> Self {
        match error {
            real_brokers::Error::Scenario(error) => error,
            real_brokers::Error::Planner(error) => error.into(),
            other => Self::Cluster {
                reason: other.to_string(),
            },
        }
    }
}

impl FastRun {
    /// Starts a run of `scenario` with the strategy that `shedder` configures, and assigns every
    /// bundle to its initial owner. Call [`next_round`](Self::next_round) to run the rounds.
    ///
    /// # Errors
    ///
    /// [`Error`] if the scenario is inconsistent or a setting is out of range.
    pub fn start(scenario: Scenario, shedder: Settings) -> Result<Self, Error> {
        Self::with_shedder(scenario, shedder.build()?)
    }

    /// Starts a run as [`start`](Self::start) does, but with a custom strategy.
    ///
    /// # Errors
    ///
    /// [`Error`] if the scenario is inconsistent.
    pub fn with_shedder(scenario: Scenario, shedder: Box<dyn Shedder>) -> Result<Self, Error> {
        scenario.check()?;
        let rounds = if scenario.load.hooks.is_empty() {
            let brokers = FastBrokers::new(&scenario, &*shedder)?;
            Rounds::Fast(Box::new(RoundLoop::start(scenario, shedder, brokers)?))
        } else {
            let make_log = |clock| Arc::new(MemoryLog::new(LogId::new(1), clock)) as _;
            let brokers = RealBrokers::start(&scenario, &*shedder, make_log)?;
            Rounds::Real(Box::new(RoundLoop::start(scenario, shedder, brokers)?))
        };
        Ok(Self { rounds })
    }

    /// Makes the run also measure the [`Ideal`] of each round. Call this before the first round.
    #[must_use]
    pub fn measuring_ideal(mut self) -> Self {
        either!(&mut self.rounds, rounds => rounds.ideal.get_or_insert_default());
        self
    }

    /// Returns the bound on the best possible balance in each round so far. It is empty unless
    /// [`measuring_ideal`](Self::measuring_ideal) was called.
    #[must_use]
    pub fn ideal(&self) -> Ideal {
        let spreads = either!(&self.rounds, rounds => &rounds.ideal);
        Ideal {
            spreads: spreads.clone().unwrap_or_default(),
        }
    }

    /// Runs the next balancing round. Returns `false`, without running one, if the scenario has
    /// ended.
    ///
    /// # Errors
    ///
    /// [`Error`] if an event has a setting that is out of range, or if the simulated cluster of a
    /// scenario with hooks fails.
    pub fn next_round(&mut self) -> Result<bool, Error> {
        Ok(either!(&mut self.rounds, rounds => rounds.next_round()?.is_some()))
    }

    /// Replaces the balancing strategy from the next round on.
    #[doc(hidden)]
    pub fn decide_by(&mut self, shedder: Box<dyn Shedder>) {
        either!(&mut self.rounds, rounds => rounds.leader.balancer.decide_by(shedder));
    }

    /// Returns the scenario's maximum number of rounds. The run may end earlier.
    #[must_use]
    pub const fn rounds_max(&self) -> u32 {
        either!(&self.rounds, rounds => rounds.rounds_max())
    }

    /// Ends the run and returns the history of the rounds so far.
    #[must_use]
    pub fn finish(self) -> History {
        either!(self.rounds, rounds => rounds.recorder.into_history())
    }
}
