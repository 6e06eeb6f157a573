//! Why a bundle is split, and why one that is too big is not.

/// Why a bundle should be split. If it exceeds several limits, the first variant applies.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum SplitReason {
    /// The bundle has too many topics.
    #[error("{topics} topics, over {max}")]
    Topics {
        /// The number of topics in the bundle.
        topics: u64,
        /// The maximum number of topics in a bundle.
        max: u64,
    },
    /// The bundle has too many producers and consumers.
    #[error("{sessions} producers and consumers, over {max}")]
    Sessions {
        /// The number of the bundle's producers and consumers.
        sessions: u64,
        /// The maximum number of producers and consumers of a bundle.
        max: u64,
    },
    /// The bundle has too many messages per second.
    #[error("{rate:.1} msg/s, over {max}")]
    MessageRate {
        /// The bundle's messages per second, in and out together.
        rate: f64,
        /// The maximum messages per second of a bundle.
        max: f64,
    },
    /// The bundle has too many bytes per second.
    #[error("{bytes:.1} B/s, over {max}")]
    Bandwidth {
        /// The bundle's bytes per second, in and out together.
        bytes: f64,
        /// The maximum bytes per second of a bundle.
        max: f64,
    },
    /// The bundle uses more than half of its broker's limit for an application metric.
    #[error("{amount:.1} of an application metric, over {max}, half of its broker's limit")]
    Metric {
        /// The bundle's contribution to the metric, in the metric's unit.
        amount: f64,
        /// Half of the broker's limit, in the metric's unit.
        max: f64,
    },
    /// The bundle uses more of a resource than any broker should spend on one bundle.
    #[error("{points:.1} % of a broker's CPU or bandwidth, over {max:.1} %")]
    Usage {
        /// The percentage of the resource that the bundle would use on the largest broker.
        points: f64,
        /// The maximum percentage of a broker's resource that one bundle may use.
        max: f64,
    },
}

impl SplitReason {
    /// Returns the factor by which the bundle exceeds the limit.
    #[must_use]
    pub fn excess(&self) -> f64 {
        match *self {
            Self::Topics { topics: has, max } | Self::Sessions { sessions: has, max } => {
                has as f64 / max as f64
            }
            Self::MessageRate { rate: has, max }
            | Self::Bandwidth { bytes: has, max }
            | Self::Usage { points: has, max }
            | Self::Metric { amount: has, max } => has / max,
        }
    }
}

impl SplitReason {
    /// Returns the short name of the limit, which never changes between releases, such as `topics`.
    #[must_use]
    pub const fn rule(&self) -> &'static str {
        match self {
            Self::Topics { .. } => "topics",
            Self::Sessions { .. } => "sessions",
            Self::MessageRate { .. } => "message_rate",
            Self::Bandwidth { .. } => "bandwidth",
            Self::Metric { .. } => "metric",
            Self::Usage { .. } => "usage",
        }
    }
}

/// Why a bundle stays whole although it is, or may be, too big.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoSplitReason {
    /// The bundle's reported load is invalid.
    #[doc(alias = "InvalidTraffic")]
    #[error("its reported traffic is invalid")]
    UnsoundTraffic,
    /// No cut can divide the bundle's load: its report counts fewer than two
    /// [`topics`](crate::planner::BundleLoad::topics), or all its topics have the same key. The
    /// count is 0 unless the broker sets it.
    #[error("its report has no count of topics, or all its topics have one key")]
    OneTopic,
    /// The bundle is already being split, or overlaps a bundle that is.
    #[error("it is being split, or overlaps a bundle that is")]
    Splitting,
    /// The bundle has not been too big for enough consecutive rounds.
    #[error("too big for {hits} rounds; more than {needed} are needed")]
    Hits {
        /// The number of consecutive rounds in which the bundle was too big.
        hits: u32,
        /// The bundle is split after more than this many rounds.
        needed: u32,
    },
    /// The round already makes as many splits as allowed.
    #[error("the round has reached its split limit")]
    RoundFull,
    /// The bundle's namespace has as many bundles as allowed.
    #[error("its namespace has reached the limit of {max} bundles")]
    NamespaceFull {
        /// The maximum number of bundles in a namespace.
        max: usize,
    },
    /// There is no key to cut at: the range is too narrow, the keys of its topics are unknown, its
    /// traffic does not exceed the limits by enough, or no configured position is inside.
    #[error("there is no key to cut it at")]
    NoCut,
}

impl NoSplitReason {
    /// Returns the short name of the rule, which never changes between releases, such as
    /// `one_topic`.
    #[must_use]
    pub const fn rule(&self) -> &'static str {
        match self {
            Self::UnsoundTraffic => "unsound_traffic",
            Self::OneTopic => "one_topic",
            Self::Splitting => "splitting",
            Self::Hits { .. } => "too_few_hits",
            Self::RoundFull => "round_full",
            Self::NamespaceFull { .. } => "namespace_full",
            Self::NoCut => "no_cut",
        }
    }
}
