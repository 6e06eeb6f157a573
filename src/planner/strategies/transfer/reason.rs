//! Why a round moves bundles, and why it is skipped.

/// Why the cluster is uneven.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
pub enum Uneven {
    /// The loads deviate too much from their average.
    #[error("is the most loaded, and the loads deviate too much")]
    Deviation,
    /// One broker has hardly any load.
    #[error("is the most loaded, and another broker is almost idle")]
    Underloaded,
    /// One broker has too much load, and far more than the average.
    #[error("is overloaded, and far above the average")]
    Overloaded,
}

/// Why a round was skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Skip {
    /// No broker has reported.
    #[error("no broker has reported")]
    NoReports,
    /// All reports are too old.
    #[error("all reports are too old")]
    OldReports,
    /// A broker has not reported yet.
    #[error("a broker has not reported yet")]
    ReportMissing,
    /// A bundle has just left a broker.
    #[error("a bundle has just left a broker")]
    CoolDown,
    /// The cluster is even, or was not uneven for enough rounds.
    #[error("the cluster is even, or was not uneven for enough rounds")]
    NotForLong,
    /// Some of the brokers that should shed have reported no bundles.
    #[error("brokers that should shed have reported no bundles")]
    BundlesUnknown,
    /// The brokers that should shed have no bundle that may move.
    #[error("brokers that should shed have no bundle that may move")]
    NoBundles,
}
