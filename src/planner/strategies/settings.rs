//! The settings of the strategies, and how to build a strategy from them.

use crate::planner::avg::{self, AvgShedder};
use crate::planner::count::{self, CountShedder};
use crate::planner::global::{self, GlobalPlanner};
use crate::planner::greedy::{self, GreedyShedder};
use crate::planner::overload::{self, OverloadShedder};
use crate::planner::payback::{self, PaybackPlanner};
use crate::planner::threshold::{self, ThresholdShedder};
use crate::planner::transfer::{self, TransferShedder};
use crate::planner::uniform::{self, UniformShedder};
use crate::planner::{Error, Mode, Shedder, Strategy};
use serde::{Deserialize, Serialize};
use std::str::FromStr;

impl Strategy {
    /// Returns the default settings with this mode. A strategy with a single mode ignores it: see
    /// [`Settings::mode`].
    #[must_use]
    pub fn settings(self, mode: Mode) -> Settings {
        match self {
            Self::Avg => Settings::Avg(avg::Config {
                mode,
                ..avg::Config::default()
            }),
            Self::Threshold => Settings::Threshold(threshold::Config {
                mode,
                ..threshold::Config::default()
            }),
            Self::Overload => Settings::Overload(overload::Config {
                mode,
                ..overload::Config::default()
            }),
            Self::Uniform => Settings::Uniform(uniform::Config {
                mode,
                ..uniform::Config::default()
            }),
            Self::Transfer => Settings::Transfer(transfer::Config {
                mode,
                ..transfer::Config::default()
            }),
            Self::Global => Settings::Global(global::Config::default()),
            Self::Payback => Settings::Payback(payback::Config::default()),
            Self::Greedy => Settings::Greedy(greedy::Config::default()),
            Self::Count => Settings::Count(count::Config::default()),
        }
    }
}

/// Returns the class of a strategy in Apache Pulsar, if Pulsar has that strategy.
const fn pulsar_class(strategy: Strategy) -> Option<&'static str> {
    Some(match strategy {
        Strategy::Avg => "AvgShedder",
        Strategy::Threshold => "ThresholdShedder",
        Strategy::Overload => "OverloadShedder",
        Strategy::Uniform => "UniformLoadShedder",
        Strategy::Transfer => "TransferShedder",
        _ => return None,
    })
}

/// Parses a [name](Strategy::name) such as `avg`, or a class of Apache Pulsar such as `AvgShedder`,
/// with or without its package.
impl FromStr for Strategy {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        let class = match name.rsplit_once('.') {
            Some((package, class)) if package.starts_with("org.apache.pulsar.") => class,
            _ => name,
        };
        let mut named = Self::all().chain([Self::Count]);
        let found = named
            .find(|&strategy| strategy.name() == name || pulsar_class(strategy) == Some(class));
        found.ok_or_else(|| Error::UnknownStrategy {
            name: name.to_owned(),
        })
    }
}

/// A strategy with its settings. In text form, the key `strategy` names the strategy.
///
/// ```
/// use deedbook::planner::{Mode, Settings, Strategy};
///
/// let strategy: Strategy = "avg".parse()?;
/// let settings = strategy.settings(Mode::Reference);
/// assert_eq!(settings.strategy(), Strategy::Avg);
/// let shedder = settings.build()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "strategy", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Settings {
    /// The settings of [`Strategy::Avg`].
    #[serde(alias = "AvgShedder")]
    Avg(avg::Config),
    /// The settings of [`Strategy::Threshold`].
    #[serde(alias = "ThresholdShedder")]
    Threshold(threshold::Config),
    /// The settings of [`Strategy::Overload`].
    #[serde(alias = "OverloadShedder")]
    Overload(overload::Config),
    /// The settings of [`Strategy::Uniform`].
    #[serde(alias = "UniformLoadShedder")]
    Uniform(uniform::Config),
    /// The settings of [`Strategy::Transfer`].
    #[serde(alias = "TransferShedder")]
    Transfer(transfer::Config),
    /// The settings of [`Strategy::Global`].
    Global(global::Config),
    /// The settings of [`Strategy::Payback`].
    Payback(payback::Config),
    /// The settings of [`Strategy::Greedy`].
    Greedy(greedy::Config),
    /// The settings of [`Strategy::Count`].
    Count(count::Config),
}

impl Settings {
    /// Returns the strategy of these settings.
    #[must_use]
    pub const fn strategy(&self) -> Strategy {
        match self {
            Self::Avg(_) => Strategy::Avg,
            Self::Threshold(_) => Strategy::Threshold,
            Self::Overload(_) => Strategy::Overload,
            Self::Uniform(_) => Strategy::Uniform,
            Self::Transfer(_) => Strategy::Transfer,
            Self::Global(_) => Strategy::Global,
            Self::Payback(_) => Strategy::Payback,
            Self::Greedy(_) => Strategy::Greedy,
            Self::Count(_) => Strategy::Count,
        }
    }

    /// Returns the mode of the strategy.
    #[must_use]
    pub const fn mode(&self) -> Mode {
        match self {
            Self::Avg(config) => config.mode,
            Self::Threshold(config) => config.mode,
            Self::Overload(config) => config.mode,
            Self::Uniform(config) => config.mode,
            Self::Transfer(config) => config.mode,
            Self::Global(_) | Self::Payback(_) | Self::Greedy(_) | Self::Count(_) => Mode::Safe,
        }
    }

    /// Returns after how many rounds of the same load the strategy acts, if it acts at all.
    pub(crate) fn rounds_waited(&self) -> u32 {
        match self {
            Self::Avg(config) => config.low_hits.max(config.high_hits),
            Self::Global(config) => config.avg.low_hits.max(config.avg.high_hits),
            Self::Transfer(config) => config.rounds_exceeded.saturating_add(1),
            _ => 1,
        }
    }

    /// Builds a new instance of the strategy, with no state from earlier rounds.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn build(self) -> Result<Box<dyn Shedder>, Error> {
        Ok(match self {
            Self::Avg(config) => Box::new(AvgShedder::new(config)?),
            Self::Threshold(config) => Box::new(ThresholdShedder::new(config)?),
            Self::Overload(config) => Box::new(OverloadShedder::new(config)?),
            Self::Uniform(config) => Box::new(UniformShedder::new(config)?),
            Self::Transfer(config) => Box::new(TransferShedder::new(config)?),
            Self::Global(config) => Box::new(GlobalPlanner::new(config)?),
            Self::Payback(config) => Box::new(PaybackPlanner::new(config)?),
            Self::Greedy(config) => Box::new(GreedyShedder::new(config)?),
            Self::Count(_) => Box::<CountShedder>::default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strategies_parse_by_name_and_build_from_settings() {
        for strategy in Strategy::all().chain([Strategy::Count]) {
            assert_eq!(strategy.to_string().parse(), Ok(strategy));
            for mode in [Mode::Safe, Mode::Reference] {
                let settings = strategy.settings(mode);
                assert_eq!(settings.strategy(), strategy);
                let text = serde_json::to_value(&settings).unwrap();
                assert_eq!(text["strategy"], strategy.name());
                assert_eq!(serde_json::from_value::<Settings>(text).unwrap(), settings);
                settings.build().unwrap();
            }
        }
        let unknown = "fastest".parse::<Strategy>().unwrap_err();
        assert_eq!(
            unknown.to_string(),
            "no such strategy: fastest; expected one of avg, threshold, overload, uniform, \
             transfer, global, payback, greedy, count"
        );
    }
}
