//! Problems of a broker that the log does not show.

use crate::log::Metadata;
use crate::protocol::Protocol;
use crate::registry::Error;
use crate::sync::Mutex;

/// Finds what is wrong with this broker's setup or its application.
#[derive(Debug)]
pub(crate) struct Problems {
    /// The protocol version that the broker announces.
    rules: u32,
    /// What else it announces.
    pub(crate) metadata: Metadata,
    /// Guards the error of the last health check. Held to replace or copy it.
    unhealthy: Mutex<Option<Error>>,
    /// Guards why the last round of balancing failed. Held to replace or copy it.
    strategy_failure: Mutex<Option<String>>,
}

impl Problems {
    pub(crate) fn new(rules: u32, metadata: Metadata) -> Self {
        Self {
            rules,
            metadata,
            unhealthy: Mutex::default(),
            strategy_failure: Mutex::default(),
        }
    }

    /// The result of the last health check.
    pub(crate) fn health(&self) -> Result<(), Error> {
        self.unhealthy.lock().clone().map_or(Ok(()), Err)
    }

    /// One sentence for each problem.
    pub(crate) fn list(&self, protocol: &Protocol) -> Vec<String> {
        let mut problems = Vec::from_iter(self.health().err().map(|error| error.to_string()));
        let failure = self.strategy_failure.lock().clone();
        if let Some(reason) = failure.filter(|_| protocol.epoch().is_some()) {
            problems.push(format!(
                "the balancing strategy failed in the last round: {reason}"
            ));
        }
        let own = protocol.members().zip(protocol.session());
        let Some((members, own)) = own.filter(|(members, own)| members.is_alive(own.session))
        else {
            return problems;
        };
        let version = protocol.table().facts().rules_version;
        if members.rules_of(own.session).max(version) < self.rules {
            problems.push(format!(
                "the registry does not list protocol versions, so the cluster stays on version \
                 {version}; implement `Registry::register_with` and `Members::with_rules`, or \
                 start brokers with `rules({version})`"
            ));
        }
        if !self.metadata.is_guest
            && self.metadata != Metadata::default()
            && *members.metadata_of(&own.broker) == Metadata::default()
        {
            problems.push(
                "the registry does not list this broker's address, namespaces and jobs; implement \
                 `Registry::register_with_metadata` and `Members::with_metadata`"
                    .to_owned(),
            );
        }
        problems
    }

    pub(crate) fn set_strategy_failure(&self, reason: Option<String>) {
        *self.strategy_failure.lock() = reason;
    }

    pub(crate) fn set_unhealthy(&self, error: Option<Error>) {
        *self.unhealthy.lock() = error;
    }
}
