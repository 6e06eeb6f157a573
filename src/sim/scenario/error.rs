//! Why a scenario cannot be run.

use crate::ids::{self, BrokerId, BundleId, Namespace};
use crate::planner;
use std::time::Duration;

/// Why a scenario cannot be run.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A deploy cannot name the successor of a broker.
    #[error("the deploy needs the name `new-{broker}`, which is taken or too long")]
    NoSuccessor {
        /// The broker.
        broker: BrokerId,
    },
    /// The scenario has no brokers.
    #[error("the scenario has no brokers")]
    NoBrokers,
    /// The scenario exceeds a size limit.
    #[error("the scenario has more than {max} {what}")]
    TooMany {
        /// What exceeds the limit.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// The description of some hooks names a broker that the scenario does not have.
    #[error("hooks are set for unknown broker {broker}")]
    UnknownHookBroker {
        /// The broker.
        broker: BrokerId,
    },
    /// The simulated cluster that runs the described hooks has failed.
    #[error("{reason}")]
    Cluster {
        /// The cluster's error.
        reason: String,
    },
    /// A metric has an invalid number.
    #[error("the metric {name} needs a limit above 0, and finite amounts of at least 0")]
    UnsoundMetric {
        /// The metric's name.
        name: String,
    },
    /// A time is too long.
    #[error("{what} is longer than {} days", max.as_secs() / 86_400)]
    TooLong {
        /// Which time.
        what: &'static str,
        /// The longest that it may be.
        max: Duration,
    },
    /// Brokers report far more often than the leader plans.
    #[error("brokers report more than {max} times per round")]
    TooOften {
        /// The maximum number of reports in one round.
        max: u128,
    },
    /// Two bundles hold the same keys.
    #[error("{first} and {second} overlap; the bundles of a namespace must be disjoint")]
    Overlap {
        /// One bundle.
        first: BundleId,
        /// The other bundle.
        second: BundleId,
    },
    /// A name is not valid.
    #[error(transparent)]
    Name(#[from] ids::Error),
    /// A setting is out of range.
    #[error(transparent)]
    Planner(#[from] planner::Error),
    /// Two brokers have one name.
    #[error("duplicate broker {broker}")]
    BrokerTwice {
        /// The name.
        broker: BrokerId,
    },
    /// Two namespaces have one name.
    #[error("duplicate namespace {namespace}")]
    NamespaceTwice {
        /// The name.
        namespace: Namespace,
    },
    /// A namespace cannot have this number of bundles.
    #[error("the namespace {namespace} cannot have {bundles} bundles")]
    NotDivisible {
        /// The namespace.
        namespace: Namespace,
        /// The number of bundles.
        bundles: u32,
    },
    /// A namespace is assigned to a broker that the scenario does not have.
    #[error("the namespace {namespace} is on {broker}, which the scenario does not have")]
    OnNobody {
        /// The namespace, or the common name of several.
        namespace: String,
        /// The broker.
        broker: BrokerId,
    },
    /// A number must be greater than zero.
    #[error("{key} of the namespace {namespace} must be greater than 0")]
    NotPositive {
        /// The namespace, or the common name of several.
        namespace: String,
        /// The key of the number.
        key: &'static str,
    },
    /// An event names a namespace that the scenario does not have.
    #[error("an event of round {round} names {namespace}, which the scenario does not have")]
    UnknownNamespace {
        /// The round of the event.
        round: u32,
        /// The namespace.
        namespace: Namespace,
    },
    /// An event names a broker that the scenario does not have.
    #[error("an event of round {round} names {broker}, which the scenario does not have")]
    UnknownBroker {
        /// The round of the event.
        round: u32,
        /// The broker.
        broker: BrokerId,
    },
}
