//! Why a scenario cannot be run.

use crate::ids::{self, BrokerId, BundleId, Namespace};
use crate::planner;
use std::time::Duration;

/// Why a scenario cannot be run.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A deploy cannot replace a broker, because the successor's name (`new-` followed by the old
    /// name) is taken or too long.
    #[error("the deploy needs the name `new-{broker}`, which is taken or too long")]
    NoSuccessor {
        /// The broker that the deploy should replace.
        broker: BrokerId,
    },
    /// The scenario has no brokers.
    #[error("the scenario has no brokers")]
    NoBrokers,
    /// The scenario exceeds a size limit.
    #[error("the scenario has more than {max} {what}")]
    TooMany {
        /// The kind of item that exceeds the limit: `"brokers"` or `"bundles"`.
        what: &'static str,
        /// The maximum number of brokers or bundles that a scenario may have.
        max: usize,
    },
    /// A hook behaviour is set for a broker that the scenario does not have.
    #[error("hooks are set for unknown broker {broker}")]
    UnknownHookBroker {
        /// The name of the unknown broker.
        broker: BrokerId,
    },
    /// The simulated cluster has failed. A fast run uses such a cluster if its scenario has slow or
    /// faulty hooks.
    #[error("{reason}")]
    Cluster {
        /// The error message of the simulated cluster.
        reason: String,
    },
    /// A metric's limit is not a finite number above 0, or one of its amounts is negative or not
    /// finite.
    #[error("the metric {name} needs a limit above 0, and finite amounts of at least 0")]
    UnsoundMetric {
        /// The name of the invalid metric.
        name: String,
    },
    /// A duration in the scenario exceeds the limit of 366 days.
    #[error("{what} is longer than {} days", max.as_secs() / 86_400)]
    TooLong {
        /// The setting that is too long, such as `"the round interval"`.
        what: &'static str,
        /// The longest duration that a scenario allows.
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
        /// The overlapping bundle that sorts first.
        first: BundleId,
        /// The bundle that overlaps `first`.
        second: BundleId,
    },
    /// The name of a broker or namespace is not valid.
    #[error(transparent)]
    Name(#[from] ids::Error),
    /// A setting of the strategy, the placement or the splitter is out of range.
    #[error(transparent)]
    Planner(#[from] planner::Error),
    /// Two brokers have the same name.
    #[error("duplicate broker {broker}")]
    BrokerTwice {
        /// The duplicate broker name.
        broker: BrokerId,
    },
    /// Two namespaces have the same name.
    #[error("duplicate namespace {namespace}")]
    NamespaceTwice {
        /// The duplicate namespace name.
        namespace: Namespace,
    },
    /// A namespace cannot be divided into the requested number of bundles.
    #[error("the namespace {namespace} cannot have {bundles} bundles")]
    NotDivisible {
        /// The namespace that cannot be divided.
        namespace: Namespace,
        /// The requested number of bundles.
        bundles: u32,
    },
    /// A namespace is assigned to a broker that the scenario does not have.
    #[error("the namespace {namespace} is on {broker}, which the scenario does not have")]
    OnNobody {
        /// The namespace's name as the scenario gives it, possibly with the placeholder `{n}`.
        namespace: String,
        /// The name of the unknown broker.
        broker: BrokerId,
    },
    /// A setting of a namespace that must be positive is zero or negative.
    #[error("{key} of the namespace {namespace} must be greater than 0")]
    NotPositive {
        /// The namespace's name as the scenario gives it, possibly with the placeholder `{n}`.
        namespace: String,
        /// The name of the invalid setting: `"messages_per_core"` or `"tail"`.
        key: &'static str,
    },
    /// An event names a namespace that the scenario does not have.
    #[error("an event of round {round} names {namespace}, which the scenario does not have")]
    UnknownNamespace {
        /// The round of the event that names the unknown namespace.
        round: u32,
        /// The name of the unknown namespace.
        namespace: Namespace,
    },
    /// An event names a broker that the scenario does not have.
    #[error("an event of round {round} names {broker}, which the scenario does not have")]
    UnknownBroker {
        /// The round of the event that names the unknown broker.
        round: u32,
        /// The name of the unknown broker.
        broker: BrokerId,
    },
}
