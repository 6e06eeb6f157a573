//! The limits of balancing.

use std::time::Duration;

/// Limits of balancing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The maximum number of moves that one round begins; the rest of its plan is dropped. Default:
    /// no limit.
    pub moves_per_round_max: usize,
    /// The maximum number of moves that this balancer begins within any hour. Default: no limit.
    pub moves_per_hour_max: usize,
    /// The maximum number of these that leave or reach one broker. Default: no limit.
    pub moves_per_broker_hour_max: usize,
    /// The maximum number of moves in flight at once. Every move in the table counts, whoever began
    /// it. Stalled offers are withdrawn when other moves need their slots. Default: 10.
    pub moves_at_once_max: usize,
    /// The maximum number of moves in flight at once that leave or reach one broker. Default: no
    /// limit.
    pub moves_per_broker_max: usize,
    /// The minimum time between two moves of a bundle, so that reports can show its new load.
    /// Default: 30 min, the grace period of Apache Pulsar.
    pub cool_down: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            moves_per_round_max: usize::MAX,
            moves_per_hour_max: usize::MAX,
            moves_per_broker_hour_max: usize::MAX,
            moves_at_once_max: 10,
            moves_per_broker_max: usize::MAX,
            cool_down: Duration::from_secs(30 * 60),
        }
    }
}
