//! Commands and lookups that a test waits for, as an embedder would.

use super::failure::Failure;
use super::outcome::Outcome;
use crate::channel::{
    CommandError, CommandResult, LookUpError, LookUpResult, command_result, lookup_result,
};
use crate::ids::{BrokerId, BundleId};
use crate::protocol::{Mine, Request};
use crate::sim::cluster::state::SimulatedCluster;
use crate::state::Record;
use std::time::Duration;

impl SimulatedCluster {
    /// Whether a broker accepts commands.
    #[must_use]
    pub fn is_ready(&self, broker: &BrokerId) -> bool {
        self.running(broker).is_some_and(|id| {
            let node = self.node(id);
            node.protocol.is_ready(node.clock.local(self.now()))
        })
    }

    /// Advances time until every running broker accepts commands and knows all others. Returns
    /// `false` if the timeout `limit` elapses first.
    ///
    /// # Errors
    ///
    /// As [`SimulatedCluster::advance`].
    pub fn advance_until_ready(&mut self, limit: Duration) -> Result<bool, Box<Failure>> {
        self.advance_until(limit, |cluster| {
            let count = cluster.running_brokers().count();
            let knows_all = |broker: &BrokerId| {
                let members = cluster
                    .protocol(broker)
                    .and_then(|protocol| protocol.members());
                members.is_some_and(|members| members.sessions().len() >= count)
            };
            let mut brokers = cluster.running_brokers();
            brokers.all(|broker| cluster.is_ready(broker) && knows_all(broker))
        })
    }

    /// Sends a command to a broker, and advances time until it completes. The result is the same as
    /// from a [`channel`](crate::channel).
    ///
    /// # Errors
    ///
    /// As [`SimulatedCluster::advance`].
    pub fn command(
        &mut self,
        broker: &BrokerId,
        request: Request,
    ) -> Result<CommandResult, Box<Failure>> {
        let outcome = self.wait_for(broker, request)?;
        Ok(match outcome {
            Some(Outcome::Answered(answer)) => command_result(answer),
            Some(Outcome::Lost) => Err(CommandError::Closed),
            None => Err(CommandError::TimedOut { last_seen: None }),
        })
    }

    /// Looks up the owner of a bundle or key at a broker, and advances time until it answers. The
    /// result is the same as from a [`channel`](crate::channel).
    ///
    /// # Errors
    ///
    /// As [`SimulatedCluster::advance`].
    #[doc(alias = "lookup")]
    pub fn look_up(
        &mut self,
        broker: &BrokerId,
        request: Request,
    ) -> Result<LookUpResult, Box<Failure>> {
        let outcome = self.wait_for(broker, request)?;
        Ok(match outcome {
            Some(Outcome::Answered(answer)) => lookup_result(answer),
            Some(Outcome::Lost) => Err(LookUpError::Closed),
            None => Err(LookUpError::TimedOut { last_seen: None }),
        })
    }

    /// Waits for the outcome of a request, with a limit: a paused broker does not answer.
    fn wait_for(
        &mut self,
        broker: &BrokerId,
        request: Request,
    ) -> Result<Option<Outcome>, Box<Failure>> {
        let limit = self.config.command_limit.max(self.config.lookup_limit) * 2;
        let ticket = self.ask(broker, request);
        self.advance_until(limit, |cluster| cluster.outcome(ticket).is_some())?;
        Ok(self.outcome(ticket).cloned())
    }

    /// The owner of a bundle according to the whole log.
    #[must_use]
    pub fn owner(&self, bundle: &BundleId) -> Option<&BrokerId> {
        match &self.table().get(bundle)?.record {
            Record::Owned { owner } => Some(&owner.broker),
            _ => None,
        }
    }

    /// The current result of a broker's [`is_mine`](crate::channel::Channel::is_mine), or `None` if
    /// the broker is not running.
    #[must_use]
    pub fn mine(&self, broker: &BrokerId, bundle: &BundleId) -> Option<Mine> {
        let node = self.node(self.running(broker)?);
        Some(node.protocol.is_mine(node.clock.local(self.now()), bundle))
    }
}
