//! Why a text is not a usable load report.

use crate::ids;

/// Why a load report is unusable, or why reports cannot be combined into a cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The input has none of the fields of a load report.
    #[error(
        "it has none of the fields of a load report (cpu, msgRateIn, lastStats, \
         systemResourceUsage, bundleStats, ...)"
    )]
    NoReport,
    /// The input lists no bundles, because it is load data of Apache Pulsar's extensible load
    /// manager.
    #[error(
        "it has no bundles, like all load data of Apache Pulsar's extensible load manager, which \
         publishes bundle load in a separate topic"
    )]
    NoBundles,
    /// The report does not name its broker.
    #[error("it does not name its broker: `webServiceUrl` and `name` are missing or empty")]
    NoBroker,
    /// The broker name in the report is invalid.
    #[error("the name of its broker is invalid: {0}")]
    BadBroker(#[source] ids::Error),
    /// The report has more bundles than [`REPORT_BUNDLES_MAX`](super::REPORT_BUNDLES_MAX).
    #[error("it has {count} bundles; one report may have at most {max}")]
    TooManyBundles {
        /// The number of bundles in the report.
        count: usize,
        /// The maximum number of bundles in one report.
        max: usize,
    },
    /// The cluster has more brokers than [`BROKERS_MAX`](super::BROKERS_MAX).
    #[error("there are more than {max} reports; a cluster may have at most {max} brokers")]
    TooManyBrokers {
        /// The maximum number of brokers in a cluster.
        max: usize,
    },
    /// The reports together have too many values that were ignored or repaired.
    #[error("the reports have more than {max} missing or invalid values")]
    TooManyNotes {
        /// The maximum number of ignored or repaired values in all reports.
        max: usize,
    },
    /// The brokers together report too many bundles.
    #[error("the brokers report more than {max} bundles together")]
    TooManyBundlesInCluster {
        /// The maximum number of bundles in all reports together.
        max: usize,
    },
}

/// Why a report cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError<E> {
    /// The text is malformed, or is not a report.
    #[error("{0}")]
    Format(E),
    /// The text has the form of a report, but its content is unusable.
    #[error(transparent)]
    Report(#[from] Error),
}
