//! What a service reports to the runner.

use serde::{Deserialize, Serialize};

/// What the clients and the operator saw in one run. Times are in seconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    pub acknowledged: u32,
    /// Acknowledged writes that are neither in the table nor in an owner's cache. The cache of a
    /// crashed broker does not count.
    pub lost: u32,
    /// Requests that failed, or had no answer when the run ended.
    pub refused: u32,
    /// Requests that gave up waiting for their bundle to be served.
    pub unserved: u32,
    pub failed_timer_flushes: u32,
    /// Whether the report of `close` listed a bundle.
    pub is_unclean: bool,
    /// Whether the event's command failed or timed out, or some bundle was not served again.
    pub is_unfinished: bool,
    /// The 99th percentile of the latency of acknowledged requests, in seconds.
    pub p99: f64,
    /// The seconds from the start of the event until all bundles were served.
    pub duration: f64,
    /// The longest delay of a client's timer, in seconds. A long one shows a busy machine.
    pub timer_lag: f64,
}

/// A number of an [`Outcome`] for which less is better.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Figure {
    Lost,
    Refused,
    FailedTimerFlushes,
    Unclean,
    Unfinished,
    Unserved,
    P99,
    Duration,
}

/// A line of the service's standard output, as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// Asks the runner to restart the database. It answers with an empty line once the server is
    /// back.
    RestartDatabase,
    Done(Outcome),
}

impl Figure {
    pub const ALL: [Self; 8] = [
        Self::Lost,
        Self::Refused,
        Self::FailedTimerFlushes,
        Self::Unclean,
        Self::Unfinished,
        Self::Unserved,
        Self::P99,
        Self::Duration,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost writes",
            Self::Refused => "refused requests",
            Self::FailedTimerFlushes => "failed timer flushes",
            Self::Unclean => "unclean reports",
            Self::Unfinished => "unfinished events",
            Self::Unserved => "unserved requests",
            Self::P99 => "p99 latency (ms)",
            Self::Duration => "event duration (ms)",
        }
    }

    pub fn of(self, outcome: &Outcome) -> u32 {
        match self {
            Self::Lost => outcome.lost,
            Self::Refused => outcome.refused,
            Self::FailedTimerFlushes => outcome.failed_timer_flushes,
            Self::Unclean => outcome.is_unclean.into(),
            Self::Unfinished => outcome.is_unfinished.into(),
            Self::Unserved => outcome.unserved,
            Self::P99 => (outcome.p99 * 1e3) as u32,
            Self::Duration => (outcome.duration * 1e3) as u32,
        }
    }
}
