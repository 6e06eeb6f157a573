//! Why a bundle is split, and why one that is too big is not.

/// The limit that a bundle exceeds: the first one, in this order.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum SplitReason {
    /// Too many topics.
    #[error("{topics} topics, over {max}")]
    Topics {
        /// The number of its topics.
        topics: u64,
        /// The limit.
        max: u64,
    },
    /// Too many producers and consumers.
    #[error("{sessions} producers and consumers, over {max}")]
    Sessions {
        /// The number of its producers and consumers.
        sessions: u64,
        /// The limit.
        max: u64,
    },
    /// Too many messages per second.
    #[error("{rate:.1} msg/s, over {max}")]
    MessageRate {
        /// Its messages per second.
        rate: f64,
        /// The limit.
        max: f64,
    },
    /// Too many bytes per second.
    #[error("{bytes:.1} B/s, over {max}")]
    Bandwidth {
        /// Its bytes per second.
        bytes: f64,
        /// The limit.
        max: f64,
    },
    /// More than half of its broker's limit of one of the application's metrics.
    #[error("{amount:.1} of an application metric, over {max}, half of its broker's limit")]
    Metric {
        /// Its amount.
        amount: f64,
        /// The limit.
        max: f64,
    },
    /// More of a resource than any broker should spend on one bundle.
    #[error("{points:.1} % of a broker's CPU or bandwidth, over {max:.1} %")]
    Usage {
        /// Its points on the largest broker.
        points: f64,
        /// The limit.
        max: f64,
    },
}

impl SplitReason {
    /// Returns the value divided by the limit.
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
    /// Its reported load is invalid.
    #[doc(alias = "InvalidTraffic")]
    #[error("its reported traffic is invalid")]
    UnsoundTraffic,
    /// Its report counts fewer than two [`topics`](crate::planner::BundleLoad::topics), as it does
    /// by default, or all of them have one key.
    #[error("its report has no count of topics, or all its topics have one key")]
    OneTopic,
    /// It is being split, or overlaps a bundle that is.
    #[error("it is being split, or overlaps a bundle that is")]
    Splitting,
    /// It was not too big for enough rounds.
    #[error("too big for {hits} rounds; more than {needed} are needed")]
    Hits {
        /// The rounds in a row in which it was too big.
        hits: u32,
        /// It is split after more than this many rounds.
        needed: u32,
    },
    /// The round already makes as many splits as allowed.
    #[error("the round has reached its split limit")]
    RoundFull,
    /// Its namespace has as many bundles as allowed.
    #[error("its namespace has reached the limit of {max} bundles")]
    NamespaceFull {
        /// That number of bundles.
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
