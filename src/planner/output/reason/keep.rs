//! Why a bundle stays on its broker.

use super::{DenyReason, Measure};

/// Why a bundle stays on a broker that should shed.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum KeepReason {
    /// The bundle's load is unknown.
    #[error("no load data")]
    NoData,
    /// The bundle's reported load is invalid.
    #[doc(alias = "InvalidTraffic")]
    #[error("its load data is invalid")]
    UnsoundTraffic,
    /// The bundle moved recently, and is still in its cool-down.
    #[error("moved recently")]
    RecentlyMoved,
    /// The reports disagree about the bundle's owner: the destination lists it too, or the plan
    /// already moves it away from another broker.
    #[error("another broker lists it too")]
    Disputed,
    /// The constraints pin the bundle to its broker.
    #[error("pinned")]
    Pinned,
    /// The constraints exclude the bundle's namespace.
    #[error("its namespace is excluded")]
    ExcludedNamespace,
    /// The bundle has no traffic, so moving it would change nothing.
    #[error("has no traffic")]
    Idle,
    /// The bundle has more traffic than was left to move.
    #[error(
        "too big: {traffic:.1} {unit}, and {remaining:.1} {unit} are left to move",
        unit = .measure.unit()
    )]
    TooBig {
        /// The bundle's traffic, in messages or bytes per second.
        traffic: f64,
        /// The traffic left to move, in messages or bytes per second.
        remaining: f64,
        /// Whether `traffic` and `remaining` count messages or bytes.
        measure: Measure,
    },
    /// Moving the bundle would not make its owner and the destination more evenly loaded.
    #[error("moving it would not lower the imbalance")]
    WouldNotGain,
    /// Enough traffic moves without this bundle, or its broker is already close enough to the
    /// target load.
    #[error("not needed to reach the target")]
    NotNeeded,
    /// The round already moves as many bundles as allowed.
    #[error("the round already moves as many bundles as allowed")]
    CountReached,
    /// The bundle is the last one left in its broker's list of busiest bundles.
    #[error("the last bundle that its broker reported")]
    LastReported,
    /// The constraints exclude every useful destination.
    #[error("constraints exclude every useful destination; the first one {barred}")]
    NoLegalDestination {
        /// The constraint that excludes the first destination that was tried.
        barred: DenyReason,
    },
    /// Every broker that is allowed to own the bundle would become too loaded.
    #[error("no broker has capacity for it")]
    NoRoom,
    /// The search ended before this bundle: an earlier one was too big, the plan was full, or the
    /// search had used all its steps.
    #[error("the search ended before reaching it")]
    NotReached,
    /// The bundle has no sustained load in any resource or metric.
    #[error("has no known load")]
    Weightless,
    /// Moving the bundle would cause more disruption than the better balance repays within the
    /// payback time.
    #[error(
        "its move costs {seconds:.1} s, which a gain of {gain:.1} points repays in {:.0} s; \
         {payback} s are allowed",
        .seconds * 100.0 / .gain
    )]
    TooExpensive {
        /// For how many seconds the move would disrupt the bundle.
        seconds: f64,
        /// The gain of the move, in points: the source's score before the move minus the
        /// destination's score after it. The gain can be lower between machines of different sizes,
        /// and a `prefer` rule can raise or lower it by `preference_points`.
        gain: f64,
        /// Within how many seconds a move must repay its cost.
        payback: f64,
    },
    /// The bundle has less than a hundredth of the load of its broker's average bundle, or it is
    /// idle and the destination has its share of idle bundles already.
    #[error("has too little load to be worth a move")]
    Negligible,
    /// The load varies so much that the small gain from moving the bundle may be only noise.
    #[error("its move gains {gain:.1} points, and load as noisy as this requires {required:.1}")]
    WithinNoise {
        /// The source's score before the move minus the destination's score after it, in points.
        gain: f64,
        /// The smallest gain at which the bundle would move, in points.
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
