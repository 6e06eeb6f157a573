//! Builds placements by their names.

use super::{
    AtRandom, ByPlan, InTurn, LeastLoaded, LeastLongTermMessageRate, LeastReportedUsage,
    LeastResourceUsage, Placement, PlacementKind, RoundRobin, Sticky, UsageConfig,
};
use crate::planner::{Error, Mode, Weights};
use std::str::FromStr;

impl PlacementKind {
    /// Builds the placement with default settings. `seed` determines its random choices.
    ///
    /// # Errors
    ///
    /// None with default settings.
    pub fn build(self, mode: Mode, seed: u64) -> Result<Box<dyn Placement>, Error> {
        let usage = UsageConfig::default();
        let limit = LeastLongTermMessageRate::OVERLOADED_POINTS;
        Ok(match (self, mode) {
            (Self::Avg, Mode::Safe) => Box::new(ByPlan::new()),
            (Self::Avg, Mode::Reference) => Box::new(Sticky::new(seed)),
            (Self::Random, _) => Box::new(AtRandom::new(seed)),
            (Self::LeastLongTermMessageRate, Mode::Safe) => {
                Box::new(LeastLoaded::by_messages(limit, Weights::default()))
            }
            (Self::LeastLongTermMessageRate, Mode::Reference) => {
                Box::new(LeastLongTermMessageRate::new(seed))
            }
            (Self::LeastResourceUsage, Mode::Safe) => Box::new(LeastLoaded::by_usage(usage)?),
            (Self::LeastResourceUsage, Mode::Reference) => {
                Box::new(LeastResourceUsage::new(seed, usage)?)
            }
            (Self::LeastResourceUsageReported, Mode::Safe) => {
                Box::new(LeastLoaded::by_reported_usage(usage)?)
            }
            (Self::LeastResourceUsageReported, Mode::Reference) => {
                Box::new(LeastReportedUsage::new(seed, usage)?)
            }
            (Self::RoundRobin, Mode::Safe) => Box::new(InTurn::new()),
            (Self::RoundRobin, Mode::Reference) => Box::new(RoundRobin::new()),
        })
    }
}

/// Parses a [name](PlacementKind::name) such as `least-resource-usage`, or a class of Apache Pulsar
/// such as `LeastResourceUsageWithWeight`, with or without its package.
impl FromStr for PlacementKind {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        let found = Self::ALL.into_iter().find(|kind| kind.name() == name);
        let found = found.or_else(|| from_pulsar_class(name));
        found.ok_or_else(|| Error::UnknownPlacement {
            name: name.to_owned(),
        })
    }
}

fn from_pulsar_class(name: &str) -> Option<PlacementKind> {
    let (package, class) = match name.rsplit_once('.') {
        Some((package, class)) if package.starts_with("org.apache.pulsar.") => (package, class),
        _ => ("", name),
    };
    Some(match class {
        "AvgShedder" => PlacementKind::Avg,
        "LeastLongTermMessageRate" => PlacementKind::LeastLongTermMessageRate,
        // Both of Pulsar's load managers have a class of this name.
        "LeastResourceUsageWithWeight" if package.ends_with(".extensions.strategy") => {
            PlacementKind::LeastResourceUsageReported
        }
        "LeastResourceUsageWithWeight" => PlacementKind::LeastResourceUsage,
        "RoundRobinBrokerSelector" => PlacementKind::RoundRobin,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::BrokerId;

    #[test]
    fn placement_kinds_parse_by_name_and_choose_a_candidate() {
        let brokers = ["a", "b"].map(|name| BrokerId::new(name).unwrap());
        let bundle = "t/n/0x00000000_0xffffffff".parse().unwrap();
        for kind in PlacementKind::ALL {
            assert_eq!(kind.to_string().parse(), Ok(kind));
            for mode in [Mode::Safe, Mode::Reference] {
                let mut placement = kind.build(mode, 1).unwrap();
                assert_eq!(placement.place(&bundle, &[]), None, "{kind}");
                let placed = placement.place(&bundle, &brokers).unwrap();
                assert!(brokers.contains(&placed), "{kind}");
            }
        }
        assert!("dice".parse::<PlacementKind>().is_err());
    }
}
