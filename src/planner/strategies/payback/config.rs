//! The settings of the payback strategy.

use super::places::Places;
use crate::ids::Namespace;
use crate::planner::common::model::{Model, Scoring, Smoothing};
use crate::planner::common::thresholds;
use crate::planner::strategies::seconds;
use crate::planner::{Context, Error, Weights};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

/// The coldest broker counts as underused if the load of its bundles is at most this fraction of
/// the hottest broker's.
const SHARE_OF_HOTTEST_MAX: f64 = 0.75;

/// The default of [`Config::history_ratio`]. This exact value means "not set": load is then
/// averaged over 20 minutes, whatever the interval between rounds.
///
/// An `Option` would break existing programs, and earlier releases would reject a marker such as
/// -1. A release that uses this value as an ordinary ratio gets the same 20-minute average, if it
/// runs one round per minute.
const HISTORY_BY_TIME: f64 = 0.9512;

/// The settings of the payback strategy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// The strategy acts while two brokers differ by more than this many points, and their lasting
    /// load by more than 80 % of that. Default: 15.
    ///
    /// A leader lowers this value and `tolerance_points` in a lightly loaded cluster, and for a
    /// saturated broker. It does so only if this value is below its default, or if neither is above
    /// its default.
    pub trigger_points: f64,
    /// How close a plan tries to bring each broker to the score of an even cluster, in points. At
    /// most a tenth of that score is used. Default: 5.
    pub tolerance_points: f64,
    /// The weight that each round gives to history when it estimates the lasting load. The value
    /// must be below 1. Default: 0.9512, a special value that selects an average over 20 minutes,
    /// whatever the interval of rounds.
    pub history_ratio: f64,
    /// A jump in load that lasts at most this many rounds is a burst, and moves nothing. A jump is
    /// a change of a bundle by more than a factor of 1.6. Default: 4.
    pub burst_rounds: u16,
    /// A bundle's jump in load counts after this time, even if fewer rounds have passed. A new
    /// leader also waits this long, unless brokers differ by clearly more than 40 points.
    /// Default: 240 s.
    #[serde(with = "seconds")]
    pub burst_time: Duration,
    /// A broker that lost all its bundles receives none for this many rounds: in a rolling restart
    /// it takes those of the next broker. Meanwhile balancing pauses, unless a broker exceeds 80 %
    /// of `limit_points`. Set it to the rounds between two restarts. Default: 2.
    pub restart_rounds: u32,
    /// The time within which the gain of a move must repay its cost. Each point of gain repays 10
    /// ms per second. Default: 300 s.
    #[serde(with = "seconds")]
    pub payback: Duration,
    /// The minimum cost of a move: the time for which it is assumed to disturb the bundle, in
    /// seconds. Default: 3.
    pub move_seconds_min: f64,
    /// The maximum number of moves per round. Default: 1000.
    pub moves_max: usize,
    /// The weight of each resource in a broker's score. Default: [`Weights::default()`].
    pub weights: Weights,
    /// The weights of the application's metrics, by name. A metric that is not listed has the
    /// weight 1. Default: empty.
    pub metric_weights: BTreeMap<String, f64>,
    /// The placement rules of each namespace, which `require` or `prefer` brokers with certain
    /// labels, or `spread` bundles over the values of a label. Default: none.
    pub places: BTreeMap<Namespace, Places>,
    /// How many points hotter than another broker a broker may be if a rule in `places` prefers it.
    /// Default: 20.
    pub preference_points: f64,
    /// The failures to keep headroom for: `broker`, or labels such as `zone`. Default: `broker`.
    pub survive: Vec<String>,
    /// The highest score, in points, that a broker may reach after a failure listed in `survive`.
    /// The limit also applies to moves for `prefer`, for a `spread` that is not strict, and for
    /// spreading idle bundles. Default: 100.
    pub limit_points: f64,
    /// Whether the plan explains for each bundle of a hot broker why it stays. This slows down
    /// planning for large clusters. Default: `true`.
    pub explain_bundles: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            trigger_points: 15.0,
            tolerance_points: 5.0,
            history_ratio: HISTORY_BY_TIME,
            burst_rounds: 4,
            burst_time: Duration::from_secs(240),
            restart_rounds: 2,
            payback: Duration::from_secs(300),
            move_seconds_min: 3.0,
            moves_max: 1000,
            weights: Weights::default(),
            metric_weights: BTreeMap::new(),
            places: BTreeMap::new(),
            preference_points: 20.0,
            survive: vec!["broker".to_owned()],
            limit_points: 100.0,
            explain_bundles: true,
        }
    }
}

impl Config {
    /// Returns the settings with the thresholds adapted to the load of the cluster. Thresholds that
    /// the user has raised are left unchanged. Lowered ones adapt too, or they could end up above
    /// the adapted defaults.
    pub(super) fn for_round(&self, model: &Model<'_>, context: &Context) -> Cow<'_, Self> {
        let default = Self::default();
        let adapts = self.trigger_points < default.trigger_points
            || self.trigger_points == default.trigger_points
                && self.tolerance_points <= default.tolerance_points;
        let mut config = Cow::Borrowed(self);
        let mut nodes = model.coldest_first().map(|index| model.node(index));
        if context.uses_level()
            && adapts
            && let Some(coldest) = nodes.next()
            && let Some(hottest) = nodes.next_back()
        {
            let dimension = hottest.fullest();
            let work_share = coldest.bundle_points(dimension) / hottest.bundle_points(dimension);
            let lacks_work = work_share <= SHARE_OF_HOTTEST_MAX;
            let scale = thresholds::scale(hottest.score(), model.level(), lacks_work);
            config.to_mut().trigger_points *= scale;
            config.to_mut().tolerance_points *= scale;
        }
        config
    }

    pub(super) fn scoring(&self) -> Scoring {
        Scoring::by_resources(self.weights)
            .with_metrics(self.metric_weights.clone())
            .with_limit(self.limit_points)
    }

    /// Returns the smoothing for a round that starts `elapsed` after the previous one.
    pub(super) fn smoothing(&self, elapsed: Option<Duration>) -> Smoothing {
        let rounds =
            elapsed.map(|interval| self.burst_time.div_duration_f64(interval).ceil() as u16);
        let is_configured = self.history_ratio.to_bits() != HISTORY_BY_TIME.to_bits();
        let mut smoothing = Smoothing::after(elapsed);
        smoothing.history_ratio = is_configured.then_some(self.history_ratio);
        smoothing.burst_rounds = self.burst_rounds.min(rounds.unwrap_or(u16::MAX));
        smoothing.background_rounds = self.burst_rounds;
        smoothing
    }

    /// Validates the settings.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] for the first number that is negative or not finite, for a
    /// `history_ratio` of 1 or more, and for a `skew_max` of 0.
    pub fn check(&self) -> Result<(), Error> {
        Error::check_non_negative([
            ("trigger_points", self.trigger_points),
            ("tolerance_points", self.tolerance_points),
            ("history_ratio", self.history_ratio),
            ("move_seconds_min", self.move_seconds_min),
            ("preference_points", self.preference_points),
            ("limit_points", self.limit_points),
        ])?;
        Error::check_non_negative(self.weights.settings())?;
        Error::check_non_negative(
            self.metric_weights
                .values()
                .map(|weight| ("metric_weights", *weight)),
        )?;
        let (what, value, expected) = if self.history_ratio >= 1.0 {
            ("history_ratio", self.history_ratio, "less than 1")
        } else if self.places.values().any(|places| places.skew_max == 0) {
            ("skew_max", 0.0, "at least 1")
        } else {
            return Ok(());
        };
        Err(Error::OutOfRange {
            what,
            value,
            expected,
        })
    }
}
