//! The settings of balancing: its limits, its schedule, and whether it is on.

use std::time::Duration;

/// Limits on the number and frequency of the balancer's moves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The maximum number of moves that one round begins; the rest of its plan is dropped. Default:
    /// no limit.
    pub moves_per_round_max: usize,
    /// The maximum number of moves that one leader's balancer begins within any hour. Default: no
    /// limit.
    pub moves_per_hour_max: usize,
    /// The maximum number of moves from or to one broker that the balancer begins within any hour.
    /// Default: no limit.
    pub moves_per_broker_hour_max: usize,
    /// The maximum number of moves in flight in the whole cluster. Every move in the table counts,
    /// whoever began it, and a move of the balancer counts until its bundle is served. Stalled
    /// offers are withdrawn when other moves need their slots. Default: 10.
    pub moves_at_once_max: usize,
    /// The maximum number of moves in flight at once that leave or reach one broker. Default: no
    /// limit.
    pub moves_per_broker_max: usize,
    /// How long the balancer leaves a bundle in place after moving it, so that reports can show its
    /// new load. A strategy may set its own time instead. Default: 30 min, the grace period of
    /// Apache Pulsar. With this value, and only with it, `avg` and `payback` may move a bundle
    /// sooner to a broker that has joined since its last move.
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

/// How often the leader balances, and which load reports it uses.
///
/// To change a broker's schedule, start from [`with_pause`](Self::with_pause), and pass the result
/// to [`LeaderBalancer::new`](super::LeaderBalancer::new). `Schedule::default()` has no pause for
/// deploys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schedule {
    /// The time from the start of one round to the start of the next. Default: 60 s, as in Apache
    /// Pulsar.
    pub interval: Duration,
    /// How long a load report is used. A broker with an older report is excluded from a round.
    /// Default: 180 s.
    pub report_ttl: Duration,
    /// How many finished moves the status lists, and how many finished splits. Default: 1000.
    pub reports_kept: usize,
    /// How long balancing pauses after a broker has handed over its bundles or is gone. The pause
    /// keeps a rolling restart from moving the same bundles repeatedly.
    ///
    /// Each departure restarts the pause, but balancing resumes after 30 times this duration at the
    /// latest. A broker in a crash loop causes no pause, except in reference mode.
    ///
    /// A deploy may start new brokers just before it stops old ones, whose bundles they then
    /// inherit. So for this long after they join, balancing gives new brokers only about a tenth of
    /// all bundles, and none once old brokers have begun to leave. This limit does not apply if
    /// they replace a lost broker, or enlarge the cluster by more than half.
    ///
    /// [`ByCount`](super::ByCount) waits for the whole pause only during such a deploy, or from the
    /// second restart of a rolling restart on.
    ///
    /// Default: 0 s. Default of a broker: 60 s, which applies if it is given a strategy without a
    /// schedule, and in [`with_pause`](Self::with_pause).
    #[doc(alias = "rollout_pause")]
    pub roll_out_pause: Duration,
}

impl Default for Schedule {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(60),
            report_ttl: Duration::from_secs(180),
            reports_kept: 1000,
            roll_out_pause: Duration::ZERO,
        }
    }
}

impl Schedule {
    /// Returns the schedule of a broker that is given only a strategy: the default, with a
    /// [`roll_out_pause`](Self::roll_out_pause) of 60 s. Start from it to change one setting of a
    /// broker and keep the others.
    #[must_use]
    pub fn with_pause() -> Self {
        Self {
            roll_out_pause: Duration::from_secs(60),
            ..Self::default()
        }
    }
}

/// Whether the leader balances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Switch {
    /// The leader balances.
    #[default]
    On,
    /// No round starts and no move is requested. Planned moves wait until balancing is switched on
    /// again. A bundle whose row has changed by then is not moved.
    Paused,
    /// No round starts, and planned moves are dropped. Requested moves still end.
    Off,
}
