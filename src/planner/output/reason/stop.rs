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
    /// None of the broker's resources has a valid report.
    #[error("no valid report of any resource")]
    NoData,
    /// The broker is being drained. The drain moves its bundles, so the planner leaves them alone.
    #[error("is being drained")]
    Drained,
    /// The broker has shed or will receive bundles, and the reports do not show that yet.
    #[error("waiting for a planned move to show in its report")]
    Unsettled,
    /// The broker is in the middle of the ranking, and no partner is left to pair it with.
    #[error("in the middle: no partner to share with")]
    Middle,
    /// The broker is the less loaded one of its pair, so it may receive bundles but not shed any.
    #[error("colder half of its pair; {hot} is the hotter")]
    Colder {
        /// The more loaded broker of the pair.
        hot: BrokerId,
    },
    /// The scores differ too little: those of the broker and its partner or, with `payback`, the
    /// highest and the lowest in the cluster.
    #[error("difference of {difference:.1} points is below the threshold of {threshold}")]
    BelowThreshold {
        /// The difference between the scores, in points.
        difference: f64,
        /// The difference that is needed for bundles to move, in points.
        threshold: f64,
    },
    /// The difference between the scores has not reached a threshold for enough consecutive rounds.
    #[error("too few hits in a row: {low} over the low threshold, {high} over the high one")]
    TooFewHits {
        /// For how many consecutive rounds the difference has reached the low threshold, and how
        /// many are needed.
        low: Hits,
        /// For how many consecutive rounds the difference has reached the high threshold, and how
        /// many are needed.
        high: Hits,
    },
    /// The broker or its partner reports invalid traffic, so the amount to move is unknown.
    #[doc(alias = "InvalidTraffic")]
    #[error("{broker} reports invalid traffic")]
    UnsoundTraffic {
        /// The broker with the invalid traffic.
        broker: BrokerId,
    },
    /// The traffic that should move is too small, both in messages and in bytes.
    #[error("{messages}; {bytes}")]
    BelowMinimum {
        /// The message rate that should move, and its minimum.
        messages: Wanted,
        /// The throughput that should move, and its minimum.
        bytes: Wanted,
    },
    /// The broker should shed, but each of its bundles is too big or must stay.
    #[error("no bundle fits into the {wanted:.1} {} that should move", .measure.unit())]
    NoBundleFits {
        /// Whether `wanted` counts messages or bytes.
        measure: Measure,
        /// The traffic that should have moved, in messages or bytes per second.
        wanted: f64,
    },
    /// Some bundles fit, but moving any of them would not make the pair more even.
    #[error(
        "no bundle within the {wanted:.1} {} to move would lower the imbalance",
        .measure.unit()
    )]
    WouldNotGain {
        /// Whether `wanted` counts messages or bytes.
        measure: Measure,
        /// The traffic that should have moved, in messages or bytes per second.
        wanted: f64,
    },
    /// The broker owns no bundle.
    #[error("owns no bundle")]
    NoBundles,
    /// The broker owns a single bundle. Moving it would only shift the whole load to another
    /// broker.
    #[error("owns a single bundle")]
    SoleBundle,
    /// The broker should shed, but none of its bundles may move.
    #[error("none of its bundles may move")]
    NoBundleMayMove,
    /// No broker has any load.
    #[error("no broker has any load")]
    AllIdle,
    /// The broker's score is below the overload limit.
    #[error("{points:.1} points are below the limit of {limit}")]
    WithinLimit {
        /// The broker's score, in points.
        points: f64,
        /// The score at which a broker counts as overloaded, in points.
        limit: f64,
    },
    /// The broker's smoothed score is not far enough above the cluster's average.
    #[error(
        "{smoothed:.1} points with history ({current:.1} without) are less than \
         {threshold} above the average of {average:.1}"
    )]
    NearAverage {
        /// The broker's score, smoothed over earlier rounds, in points.
        smoothed: f64,
        /// The broker's score in this round, in points.
        current: f64,
        /// The average of all brokers' smoothed scores, in points.
        average: f64,
        /// How many points above the average a broker must be to shed.
        threshold: f64,
    },
    /// The traffic that should move is below the configured minimum.
    #[error("{wanted}")]
    TooLittle {
        /// The traffic that should move, and the minimum that it misses.
        wanted: Wanted,
    },
    /// Another broker has more traffic, and only the busiest broker sheds.
    #[error("{busiest} has more {measure}, and only the busiest broker sheds")]
    NotTheBusiest {
        /// Whether the brokers were compared by messages or by bytes.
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
        /// By how many percent the highest message rate of a broker exceeds the lowest.
        messages_percent: f64,
        /// The highest throughput of a broker divided by the lowest.
        bytes_factor: f64,
    },
    /// The broker's report was made too soon after a bundle left it.
    #[error(
        "its report was made {} s after a bundle left it; {} s are required",
        .since.as_secs(),
        .delay.as_secs()
    )]
    CoolDown {
        /// The time between the bundle's departure and the report.
        since: Duration,
        /// The time that must pass after a bundle's departure before a report counts.
        delay: Duration,
    },
    /// The broker's report lists no bundles, so the strategy cannot choose any.
    #[error("it reported no bundles")]
    BundlesUnknown,
    /// The broker reported a single bundle. It may own more: reports list only the biggest ones.
    #[error("it reported a single bundle")]
    SoleReportedBundle,
    /// The cluster is even, or has not been uneven for enough consecutive rounds.
    #[error("the cluster was uneven for {0} rounds in a row")]
    NotUnevenForLong(Hits),
    /// The strategy skipped the round.
    #[error("{0}")]
    RoundSkipped(Skip),
    /// The round ended before this broker's turn: the cluster was even, or enough brokers had shed.
    #[doc(alias = "Deferred")]
    #[error("the round ended before reaching it")]
    NotItsTurn,
    /// The broker's score is near or below the score that all brokers would have under even load.
    #[error("{points:.1} points are near the level of an even cluster, {level:.1}, or below it")]
    NearLevel {
        /// The broker's score after all moves, in points.
        points: f64,
        /// The score of every broker if all were equally loaded, in points.
        level: f64,
    },
    /// The plan has reached its move limit.
    #[error("the plan has reached its move limit of {moves}")]
    BudgetSpent {
        /// The maximum number of moves in the plan.
        moves: usize,
    },
    /// The search for moves reached its step limit.
    #[error("the search reached its limit of {steps} steps")]
    OutOfSteps {
        /// The maximum number of search steps.
        steps: u64,
    },
    /// The broker's smoothed score is far above the average, but its current score is not.
    #[error(
        "only its history raises it to {smoothed:.1} points: its current {current:.1} are less \
         than {threshold} above the average of {average:.1}"
    )]
    HistoryOnly {
        /// The broker's score, smoothed over earlier rounds, in points.
        smoothed: f64,
        /// The broker's score in this round, in points.
        current: f64,
        /// The average of all brokers' scores in this round, in points.
        average: f64,
        /// How many points above the average a broker must be to shed.
        threshold: f64,
    },
    /// The constraints exclude every useful destination for the broker's bundles.
    #[error("constraints exclude every useful destination for its bundles")]
    NoLegalDestination,
    /// Every possible destination would become too loaded.
    #[error("no broker has capacity for its excess load")]
    NoRoom,
    /// The broker's load report is too old.
    #[error("its report is {} s old; at most {} s are allowed", .age.as_secs(), .age_max.as_secs())]
    OldReport {
        /// The age of the report.
        age: Duration,
        /// The highest age allowed.
        age_max: Duration,
    },
    /// The broker's score is above the level of an even cluster, but no allowed move of its bundles
    /// would help.
    #[error(
        "{points:.1} points are above the level of an even cluster, {level:.1}, but no \
         allowed move would help"
    )]
    NothingHelps {
        /// The broker's score, in points.
        points: f64,
        /// The score of every broker if all were equally loaded, in points.
        level: f64,
    },
    /// The broker's score is above the level of an even cluster, but no move would repay its cost.
    #[doc(alias = "NoMoveIsWorthItsCost")]
    #[error(
        "{points:.1} points ({metric}) are above the level of an even cluster, {level:.1}, but no \
         allowed move would repay its cost"
    )]
    NothingPays {
        /// The name of the broker's most used resource or metric.
        metric: String,
        /// The broker's score by its sustained load, in points.
        points: f64,
        /// The score of every broker if all were equally loaded, in points.
        level: f64,
    },
    /// The brokers' latest reports differ enough to move bundles, but their sustained loads do not.
    #[error("the brokers differ by {difference:.1} points, of which only {lasting:.1} have lasted")]
    NotLasting {
        /// The highest reported score minus the lowest, in points.
        difference: f64,
        /// The highest score minus the lowest after noise and bursts are filtered out, in points.
        lasting: f64,
    },
    /// The broker has just lost all its bundles. It is left empty for now, because in a rolling
    /// restart it will take those of the next broker that stops.
    #[error("has just been emptied, and waits for the bundles of the next broker that restarts")]
    Restarted,
    /// Balancing is paused during a rolling restart, which moves the bundles anyway.
    #[error("waits for the end of a rolling restart")]
    RollingRestart,
    /// The broker gets no more bundles for now, because it is in a crash loop or may be an extra
    /// instance that a deploy has started.
    #[error("is new or keeps crashing, and gets no more bundles for now")]
    OnHold,
    /// The leader is too new to know whether a difference between the brokers' scores lasts.
    #[error("the leader is new, and waits to see if a difference of {difference:.1} points lasts")]
    NoHistory {
        /// The highest score of a broker minus the lowest, in points.
        difference: f64,
    },
    /// As many moves have left or reached the broker as its budget allows.
    #[error("its move budget is exhausted")]
    BrokerBudgetSpent,
    /// The broker's hooks fail or hang, so it receives no bundles until a trial handover succeeds.
    #[error("is avoided as a destination: {fault}")]
    Avoided {
        /// Which of the broker's hooks fails or hangs.
        fault: AvoidReason,
    },
    /// The broker has at most one bundle more than the emptiest broker.
    #[error("has {bundles} bundles, at most one more than the emptiest broker")]
    EvenCount {
        /// The number of the broker's bundles after all moves.
        bundles: usize,
    },
    /// Some of the broker's bundles could move, but the load varies too much for that to be
    /// worthwhile.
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
