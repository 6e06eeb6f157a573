//! What a request costs on a broker, as a label of its load report.
//!
//! A new broker cannot tell from its own few requests what is usual, so it reads that from the others.

use crate::ids::BrokerId;
use crate::log::Members;
use crate::planner::{CPU_METER_LABEL, Profile, Profiles};
use std::fmt;

/// The format version, which is the first word of the label. Stored; keep stable.
const VERSION: &str = "1";

/// Averages over the requests of a broker, in CPU seconds. 0 means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Costs {
    /// The requests and polls of background work per second, over which the averages were taken.
    pub(super) rate: f64,
    /// The CPU seconds per request that the process spends outside all measured work.
    pub(super) overhead: f64,
    /// The CPU seconds of a finished request, including its overhead.
    pub(super) request: f64,
}

impl Costs {
    /// Returns the median request costs of the other live brokers that serve the same namespaces
    /// and jobs as `broker`.
    pub(crate) fn of_peers(broker: &BrokerId, members: &Members, profiles: &Profiles) -> Self {
        let own = members.metadata_of(broker);
        let is_peer = |other: &&BrokerId| {
            let metadata = members.metadata_of(other);
            *other != broker
                && metadata.namespaces == own.namespaces
                && metadata.jobs.keys().eq(own.jobs.keys())
        };
        let live = members.sessions().values().map(|session| &session.broker);
        let peers = live.filter(is_peer).filter_map(|peer| profiles.get(peer));
        Self::median(peers.map(|profile| &**profile))
    }

    /// Returns the median costs of the brokers with these profiles. They are weighted by rate,
    /// because the overhead of a nearly idle broker is mostly its base load.
    fn median<'a>(profiles: impl Iterator<Item = &'a Profile>) -> Self {
        let labels = profiles.filter_map(|profile| profile.labels.get(CPU_METER_LABEL));
        let all = Vec::from_iter(labels.filter_map(|label| Self::parse(label)));
        let median = |value: fn(&Self) -> f64| {
            let mut known = Vec::from_iter(all.iter().filter(|costs| value(costs) > 0.0));
            known.sort_by(|a, b| value(a).total_cmp(&value(b)));
            let mut half = known.iter().map(|costs| costs.rate).sum::<f64>() / 2.0;
            let middle = known.into_iter().find(|costs| {
                half -= costs.rate;
                half <= 0.0
            });
            middle.map_or(0.0, value)
        };
        Self {
            rate: all.iter().map(|costs| costs.rate).sum(),
            overhead: median(|costs| costs.overhead),
            request: median(|costs| costs.request),
        }
    }

    fn parse(label: &str) -> Option<Self> {
        let mut words = label.split(' ');
        words.next().filter(|version| *version == VERSION)?;
        let mut number = || {
            let number: f64 = words.next()?.parse().ok()?;
            (number.is_finite() && number >= 0.0).then_some(number)
        };
        Some(Self {
            rate: number()?,
            overhead: number()?,
            request: number()?,
        })
    }
}

impl fmt::Display for Costs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VERSION}")?;
        let numbers = [self.rate, self.overhead, self.request];
        numbers.iter().try_for_each(|it| write!(f, " {it:.3e}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::LoadReport;

    fn median(labels: &[&str]) -> Costs {
        let profile = |label: &&str| LoadReport::new().label("deedbook.cpu", label).profile;
        Costs::median(Vec::from_iter(labels.iter().map(profile)).iter())
    }

    #[test]
    fn golden_label_of_version_1() {
        let golden = "1 1.200e2 5.000e-5 2.500e-3";
        let costs = Costs {
            rate: 120.0,
            overhead: 0.000_05,
            request: 0.002_5,
        };
        assert_eq!(costs.to_string(), golden);
        assert_eq!(median(&[golden]), costs);
    }

    #[test]
    fn nearly_idle_brokers_and_unknown_costs_do_not_decide() {
        let costs = median(&["1 1 9 9", "1 1 8 8", "1 100 2 3", "1 500 0 0"]);
        assert_eq!((costs.overhead, costs.request), (2.0, 3.0));
    }

    #[test]
    fn invalid_labels_and_later_versions_are_ignored() {
        let labels = ["", "1", "1 5 5", "1 5 NaN 5", "1 -5 5 5", "2 5 5 5"];
        assert_eq!(median(&labels), Costs::default());
    }
}
