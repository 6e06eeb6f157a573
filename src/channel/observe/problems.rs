//! Problems of a broker that the log does not show.

use crate::log::Metadata;
use crate::protocol::Protocol;
use crate::protocol::signals::is_balancing_off;
use crate::registry::Error;
use crate::sync::Mutex;
use std::collections::BTreeMap;

/// The component that sets and clears a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// The strategy failed in the last round.
    Strategy,
    /// The last round of spreading jobs failed.
    Spreading,
    /// The strategy could not use the load reports.
    Reports,
    /// The load stays uneven, and the strategy moves nothing.
    Imbalance,
    /// A measurement of this broker's load failed.
    Meter,
    /// This broker's splitter could not use its load report.
    Splitter,
    /// The leader ignores this broker's measurements.
    Leader,
    /// The witness directory cannot be used.
    Witness,
}

/// Finds what is wrong with this broker's setup or its application.
#[derive(Debug)]
pub(crate) struct Problems {
    /// The protocol version that the broker announces.
    rules: u32,
    /// The metadata that it announces.
    pub(crate) metadata: Metadata,
    /// Guards the error of the last health check. Held to replace or copy it.
    unhealthy: Mutex<Option<Error>>,
    /// Guards the problems that other threads have set. Held to replace or copy them.
    by_source: Mutex<BTreeMap<Source, String>>,
}

impl Problems {
    pub(crate) fn new(rules: u32, metadata: Metadata) -> Self {
        Self {
            rules,
            metadata,
            unhealthy: Mutex::default(),
            by_source: Mutex::default(),
        }
    }

    /// The result of the last health check.
    pub(crate) fn health(&self) -> Result<(), Error> {
        self.unhealthy.lock().clone().map_or(Ok(()), Err)
    }

    /// One sentence for each problem.
    pub(crate) fn list(&self, protocol: &Protocol) -> Vec<String> {
        let mut problems = Vec::from_iter(self.health().err().map(|error| error.to_string()));
        problems.extend(protocol.log_problem());
        problems.extend(protocol.loss_problem());
        let balances = protocol.epoch().is_some() && !is_balancing_off(protocol.table());
        for (source, problem) in &*self.by_source.lock() {
            let is_from_balancer = matches!(
                source,
                Source::Strategy | Source::Reports | Source::Imbalance
            );
            if balances || !is_from_balancer {
                problems.push(problem.clone());
            }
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

    pub(crate) fn set(&self, source: Source, problem: Option<String>) {
        let mut by_source = self.by_source.lock();
        match problem {
            Some(problem) => by_source.insert(source, problem),
            None => by_source.remove(&source),
        };
    }

    pub(crate) fn set_unhealthy(&self, error: Option<Error>) {
        *self.unhealthy.lock() = error;
    }
}
