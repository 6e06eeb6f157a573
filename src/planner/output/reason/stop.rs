//! Why a broker sheds nothing.

use super::{Hits, Measure, Wanted};
use crate::ids::BrokerId;
use crate::planner::AvoidReason;
use crate::planner::transfer::Skip;
use std::time::Duration;

/// Why no bundle moves away from a broker: the first rule that stopped it.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum StopReason {
    /// None of its resources has a valid report.
    #[error("no valid report of any resource")]
    NoData,
    /// It is being drained, which the planner does not do.
    #[error("is being drained")]
    Drained,
    /// It has shed or will receive bundles, and the reports do not show that yet.
    #[error("waiting for a planned move to show in its report")]
    Unsettled,
    /// It is the median of an odd number of brokers and has no partner.
    #[error("in the middle: no partner to share with")]
    Middle,
    /// It is the colder broker of its pair: it may receive, but not shed.
    #[error("colder half of its pair; {hot} is the hotter")]
    Colder {
        /// The hotter broker.
        hot: BrokerId,
    },
    /// The difference of its pair is below the low threshold.
    #[error("difference of {difference:.1} points is below the threshold of {threshold}")]
    BelowThreshold {
        /// In points.
        difference: f64,
        /// In points.
        threshold: f64,
    },
    /// The difference was not large for enough rounds.
    #[error("too few hits in a row: {low} over the low threshold, {high} over the high one")]
    TooFewHits {
        /// Consecutive rounds over the low threshold.
        low: Hits,
        /// Consecutive rounds over the high threshold.
        high: Hits,
    },
    /// Its own traffic or its partner's is invalid, so the amount to move is unknown.
    #[doc(alias = "InvalidTraffic")]
    #[error("{broker} reports invalid traffic")]
    UnsoundTraffic {
        /// The broker with the invalid traffic.
        broker: BrokerId,
    },
    /// The amount to move is too small by both measures.
    #[error("{messages}; {bytes}")]
    BelowMinimum {
        /// By messages.
        messages: Wanted,
        /// By bytes.
        bytes: Wanted,
    },
    /// It should shed enough, but each bundle is too big or must stay.
    #[error("no bundle fits into the {wanted:.1} {} that should move", .measure.unit())]
    NoBundleFits {
        /// The unit of the amount.
        measure: Measure,
        /// How much should have moved, per second.
        wanted: f64,
    },
    /// Some bundles fit, but moving any of them would not make the pair more even.
    #[error(
        "no bundle within the {wanted:.1} {} to move would lower the imbalance",
        .measure.unit()
    )]
    WouldNotGain {
        /// The unit of the amount.
        measure: Measure,
        /// How much should have moved, per second.
        wanted: f64,
    },
    /// It owns no bundle.
    #[error("owns no bundle")]
    NoBundles,
    /// It owns a single bundle, which would only move the load to another broker.
    #[error("owns a single bundle")]
    SoleBundle,
    /// It should shed enough, but each of its bundles must stay.
    #[error("none of its bundles may move")]
    NoBundleMayMove,
    /// No broker has any load.
    #[error("no broker has any load")]
    AllIdle,
    /// Its load is below the limit.
    #[error("{points:.1} points are below the limit of {limit}")]
    WithinLimit {
        /// Its load, in points.
        points: f64,
        /// The load that is too much, in points.
        limit: f64,
    },
    /// Its load is not far enough above the average.
    #[error(
        "{smoothed:.1} points with history ({current:.1} without) are less than \
         {threshold} above the average of {average:.1}"
    )]
    NearAverage {
        /// Its load with history, in points.
        smoothed: f64,
        /// Its load without history, in points.
        current: f64,
        /// The average of all brokers with history, in points.
        average: f64,
        /// How many points above the average are too much.
        threshold: f64,
    },
    /// The amount to move is too small.
    #[error("{wanted}")]
    TooLittle {
        /// The amount.
        wanted: Wanted,
    },
    /// Another broker has the most traffic.
    #[error("{busiest} has more {measure}, and only the busiest broker sheds")]
    NotTheBusiest {
        /// The measure of traffic.
        measure: Measure,
        /// The broker with the most traffic.
        busiest: BrokerId,
    },
    /// The brokers with the most and the least traffic do not differ enough, by either measure.
    #[error(
        "even enough: the busiest broker has {messages_percent:.1} % more messages than \
         the idlest, and {bytes_factor:.2} times the bytes"
    )]
    EvenEnough {
        /// By how many percent the busiest broker has more messages.
        messages_percent: f64,
        /// How many times the bytes of the idlest broker the busiest one has.
        bytes_factor: f64,
    },
    /// Its report was made too soon after a bundle left it.
    #[error(
        "its report was made {} s after a bundle left it; {} s are required",
        .since.as_secs(),
        .delay.as_secs()
    )]
    CoolDown {
        /// The time from that move to the report.
        since: Duration,
        /// The time required.
        delay: Duration,
    },
    /// It reported no bundles, so the planner does not know what to take.
    #[error("it reported no bundles")]
    BundlesUnknown,
    /// It reported a single bundle. It may own more: reports list only the biggest ones.
    #[error("it reported a single bundle")]
    SoleReportedBundle,
    /// The cluster is even, or was not uneven for enough rounds.
    #[error("the cluster was uneven for {0} rounds in a row")]
    NotUnevenForLong(Hits),
    /// The strategy skipped the round.
    #[error("{0}")]
    RoundSkipped(Skip),
    /// The round ended before this broker's turn: the cluster was even, or enough brokers had shed.
    #[doc(alias = "Deferred")]
    #[error("the round ended before reaching it")]
    NotItsTurn,
    /// Its score is near the level of an even cluster, or below it.
    #[error("{points:.1} points are near the level of an even cluster, {level:.1}, or below it")]
    NearLevel {
        /// Its score after all moves, in points.
        points: f64,
        /// The level, in points.
        level: f64,
    },
    /// The plan has reached its move limit.
    #[error("the plan has reached its move limit of {moves}")]
    BudgetSpent {
        /// That number of moves.
        moves: usize,
    },
    /// The search used all its steps.
    #[error("the search reached its limit of {steps} steps")]
    OutOfSteps {
        /// That number of steps.
        steps: u64,
    },
    /// Only its history is far above the average, not its current load.
    #[error(
        "only its history raises it to {smoothed:.1} points: its current {current:.1} are less \
         than {threshold} above the average of {average:.1}"
    )]
    HistoryOnly {
        /// Its load with history, in points.
        smoothed: f64,
        /// Its load without history, in points.
        current: f64,
        /// The average of all brokers without history, in points.
        average: f64,
        /// How many points above the average are too much.
        threshold: f64,
    },
    /// The constraints exclude every useful destination for its bundles.
    #[error("constraints exclude every useful destination for its bundles")]
    NoLegalDestination,
    /// Every possible destination would become too loaded.
    #[error("no broker has capacity for its excess load")]
    NoRoom,
    /// Its report is too old.
    #[error("its report is {} s old; at most {} s are allowed", .age.as_secs(), .age_max.as_secs())]
    OldReport {
        /// The age of the report.
        age: Duration,
        /// The highest age allowed.
        age_max: Duration,
    },
    /// Its score is above the level of an even cluster, but no allowed move of its bundles would
    /// help.
    #[error(
        "{points:.1} points are above the level of an even cluster, {level:.1}, but no \
         allowed move would help"
    )]
    NothingHelps {
        /// Its score, in points.
        points: f64,
        /// The level, in points.
        level: f64,
    },
    /// Its score is above the level of an even cluster, but no move would repay its cost.
    #[doc(alias = "NoMoveIsWorthItsCost")]
    #[error(
        "{points:.1} points ({metric}) are above the level of an even cluster, {level:.1}, but no \
         allowed move would repay its cost"
    )]
    NothingPays {
        /// Its fullest resource or metric.
        metric: String,
        /// Its lasting score, in points.
        points: f64,
        /// The level, in points.
        level: f64,
    },
    /// The reports differ, but the load that will last does not.
    #[error("the brokers differ by {difference:.1} points, of which only {lasting:.1} have lasted")]
    NotLasting {
        /// The spread of the reports, in points.
        difference: f64,
        /// The same without noise and bursts, in points.
        lasting: f64,
    },
    /// It has just lost all its bundles. In a rolling restart it takes those of the next broker.
    #[error("has just been emptied, and waits for the bundles of the next broker that restarts")]
    Restarted,
    /// Brokers restart in turn, which moves their bundles anyway.
    #[error("waits for the end of a rolling restart")]
    RollingRestart,
    /// It is in a crash loop, or may be the surge of a deploy, and has what it may have for now.
    #[error("is new or keeps crashing, and gets no more bundles for now")]
    OnHold,
    /// The leader is too new to know whether a difference lasts.
    #[error("the leader is new, and waits to see if a difference of {difference:.1} points lasts")]
    NoHistory {
        /// The hottest broker minus the coldest, in points.
        difference: f64,
    },
    /// As many moves have left or reached it as its budget allows.
    #[error("its move budget is exhausted")]
    BrokerBudgetSpent,
    /// It receives no bundles until a probe succeeds.
    #[error("is avoided as a destination: {fault}")]
    Avoided {
        /// The reason.
        fault: AvoidReason,
    },
    /// It has at most one bundle more than the emptiest broker.
    #[error("has {bundles} bundles, at most one more than the emptiest broker")]
    EvenCount {
        /// The number of its bundles after all moves.
        bundles: usize,
    },
    /// Some of its bundles could move, but the load varies too much for that to be worthwhile.
    #[error("no move gains enough to stand out from the noise in the load")]
    WithinNoise,
}

impl StopReason {
    /// Returns the short name of the rule, which never changes between releases, such as
    /// `below_minimum`.
    #[must_use]
    pub const fn rule(&self) -> &'static str {
        match self {
            Self::NoData => "no_data",
            Self::Drained => "drained",
            Self::Unsettled => "unsettled",
            Self::Middle => "middle",
            Self::Colder { .. } => "colder",
            Self::BelowThreshold { .. } => "below_threshold",
            Self::TooFewHits { .. } => "too_few_hits",
            Self::UnsoundTraffic { .. } => "unsound_traffic",
            Self::BelowMinimum { .. } => "below_minimum",
            Self::NoBundleFits { .. } => "no_bundle_fits",
            Self::WouldNotGain { .. } => "would_not_gain",
            Self::NoBundles => "no_bundles",
            Self::SoleBundle => "sole_bundle",
            Self::NoBundleMayMove => "no_bundle_may_move",
            Self::AllIdle => "all_idle",
            Self::WithinLimit { .. } => "within_limit",
            Self::NearAverage { .. } => "near_average",
            Self::TooLittle { .. } => "too_little",
            Self::NotTheBusiest { .. } => "not_the_busiest",
            Self::EvenEnough { .. } => "even_enough",
            Self::CoolDown { .. } => "cool_down",
            Self::BundlesUnknown => "bundles_unknown",
            Self::SoleReportedBundle => "sole_reported_bundle",
            Self::NotUnevenForLong(_) => "not_uneven_for_long",
            Self::RoundSkipped(_) => "round_skipped",
            Self::NotItsTurn => "not_its_turn",
            Self::NearLevel { .. } => "near_level",
            Self::BudgetSpent { .. } => "budget_spent",
            Self::OutOfSteps { .. } => "out_of_steps",
            Self::NothingHelps { .. } => "nothing_helps",
            Self::HistoryOnly { .. } => "history_only",
            Self::NoLegalDestination => "no_legal_destination",
            Self::NoRoom => "no_room",
            Self::OldReport { .. } => "old_report",
            Self::NothingPays { .. } => "nothing_pays",
            Self::NotLasting { .. } => "not_lasting",
            Self::Restarted => "restarted",
            Self::RollingRestart => "rolling_restart",
            Self::OnHold => "on_hold",
            Self::NoHistory { .. } => "no_history",
            Self::BrokerBudgetSpent => "broker_budget_spent",
            Self::Avoided { .. } => "avoided",
            Self::EvenCount { .. } => "even_count",
            Self::WithinNoise => "within_noise",
        }
    }
}
