//! Why a bundle stays on its broker.

use super::{DenyReason, Measure};

/// Why a bundle stays on a broker that should shed.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum KeepReason {
    /// Its load is unknown.
    #[error("no load data")]
    NoData,
    /// Its reported load is invalid.
    #[doc(alias = "InvalidTraffic")]
    #[error("its load data is invalid")]
    UnsoundTraffic,
    /// It moved recently.
    #[error("moved recently")]
    RecentlyMoved,
    /// Another broker lists it too: the destination, or one that it already moves away from.
    #[error("another broker lists it too")]
    Disputed,
    /// The constraints pin it to its broker.
    #[error("pinned")]
    Pinned,
    /// The constraints exclude its namespace.
    #[error("its namespace is excluded")]
    ExcludedNamespace,
    /// It has no traffic: moving it changes nothing.
    #[error("has no traffic")]
    Idle,
    /// It has more traffic than was left to move.
    #[error(
        "too big: {traffic:.1} {unit}, and {remaining:.1} {unit} are left to move",
        unit = .measure.unit()
    )]
    TooBig {
        /// Its traffic, per second.
        traffic: f64,
        /// The traffic left to move, per second.
        remaining: f64,
        /// The unit of both.
        measure: Measure,
    },
    /// The two brokers would not become more even without it.
    #[error("moving it would not lower the imbalance")]
    WouldNotGain,
    /// Enough traffic moves without it, or the load of its broker is right.
    #[error("not needed to reach the target")]
    NotNeeded,
    /// The round already moves as many bundles as allowed.
    #[error("the round already moves as many bundles as allowed")]
    CountReached,
    /// It is the last of the bundles that its broker reported.
    #[error("the last bundle that its broker reported")]
    LastReported,
    /// The constraints exclude every useful destination.
    #[error("constraints exclude every useful destination; the first one {barred}")]
    NoLegalDestination {
        /// The rule that excludes the first of these brokers.
        barred: DenyReason,
    },
    /// Every broker that may have it would become too loaded.
    #[error("no broker has capacity for it")]
    NoRoom,
    /// The search ended before this bundle: an earlier one was too big, the plan was full, or the
    /// search had used all its steps.
    #[error("the search ended before reaching it")]
    NotReached,
    /// No resource or metric shows any lasting load of it.
    #[error("has no known load")]
    Weightless,
    /// Its move would not repay its cost in time.
    #[error(
        "its move costs {seconds:.1} s, which a gain of {gain:.1} points repays in {:.0} s; \
         {payback} s are allowed",
        .seconds * 100.0 / .gain
    )]
    TooExpensive {
        /// For how many seconds the move would disrupt it.
        seconds: f64,
        /// By how many points its broker would be colder.
        gain: f64,
        /// Within how many seconds a move must repay its cost.
        payback: f64,
    },
    /// It has less than a hundredth of the load of its broker's average bundle, or it is idle and
    /// the destination has its share of idle bundles already.
    #[error("has too little load to be worth a move")]
    Negligible,
    /// The load varies too much for the gain to be worth a move.
    #[error("its move gains {gain:.1} points, and load as noisy as this requires {required:.1}")]
    WithinNoise {
        /// The score of its broker minus that of the destination with it, in points.
        gain: f64,
        /// The gain at which it would move, in points.
        required: f64,
    },
}

impl KeepReason {
    /// Returns the short name of the rule, which never changes between releases, such as `pinned`.
    #[must_use]
    pub const fn rule(&self) -> &'static str {
        match self {
            Self::NoData => "no_data",
            Self::UnsoundTraffic => "unsound_traffic",
            Self::RecentlyMoved => "recently_moved",
            Self::Pinned => "pinned",
            Self::ExcludedNamespace => "excluded_namespace",
            Self::Idle => "idle",
            Self::TooBig { .. } => "too_big",
            Self::WouldNotGain => "would_not_gain",
            Self::Disputed => "disputed",
            Self::NotNeeded => "not_needed",
            Self::CountReached => "count_reached",
            Self::LastReported => "last_reported",
            Self::NoLegalDestination { .. } => "no_legal_destination",
            Self::NoRoom => "no_room",
            Self::NotReached => "not_reached",
            Self::Weightless => "weightless",
            Self::TooExpensive { .. } => "too_expensive",
            Self::Negligible => "negligible",
            Self::WithinNoise { .. } => "within_noise",
        }
    }
}
