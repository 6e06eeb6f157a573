//! Turns a strategy into the leader's loop, with the default limits and a pause for deploys.

use super::LeaderBalancer;
use crate::balance::{Balancer, Config, Schedule};
use crate::planner::{Mode, Shedder, Strategy};
use crate::planner::{avg, global, greedy, overload, payback, threshold, transfer, uniform};

/// Balances by a strategy with default settings, in its safe mode.
impl From<Strategy> for LeaderBalancer {
    fn from(strategy: Strategy) -> Self {
        let shedder = strategy.settings(Mode::Safe).build();
        shedder.expect("default settings are usable").into()
    }
}

/// Balances by a shedder of your own, or one that was [built](crate::planner::Settings::build) from
/// settings, with the same limits and schedule as a [`Strategy`].
impl From<Box<dyn Shedder>> for LeaderBalancer {
    fn from(shedder: Box<dyn Shedder>) -> Self {
        let balancer = Balancer::new(shedder, Config::default());
        Self::new(balancer, Schedule::with_pause())
    }
}

// A blanket implementation would conflict with one that a program has for its own shedder.
macro_rules! from_shedders {
    ($($shedder:ty),+ $(,)?) => {$(
        /// Balances by this shedder, with the same limits and schedule as a [`Strategy`].
        impl From<$shedder> for LeaderBalancer {
            fn from(shedder: $shedder) -> Self {
                let shedder: Box<dyn Shedder> = Box::new(shedder);
                shedder.into()
            }
        }
    )+};
}

from_shedders!(
    avg::AvgShedder,
    global::GlobalPlanner,
    greedy::GreedyShedder,
    overload::OverloadShedder,
    payback::PaybackPlanner,
    threshold::ThresholdShedder,
    transfer::TransferShedder,
    uniform::UniformShedder,
);
