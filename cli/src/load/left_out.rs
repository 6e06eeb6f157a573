//! Describes the load in the input that a plan or a simulation leaves out.

use crate::text::{count, rate};
use deedbook::ids::BrokerId;
use deedbook::planner::BrokerLoad;
use deedbook::pulsar::reports::{Issue, Note};
use std::collections::BTreeMap;

/// The total message rate of some brokers, and how much of it their bundles do not account for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UnlistedTraffic {
    /// The messages per second that belong to no bundle with load data.
    pub(crate) unlisted: f64,
    total: f64,
}

impl UnlistedTraffic {
    pub(crate) fn new<'a>(reports: impl Iterator<Item = &'a BrokerLoad>) -> Self {
        let mut sum = Self::default();
        for report in reports {
            let bundles = report.bundles.values().flatten();
            let listed: f64 = bundles.map(|bundle| bundle.short_term.messages()).sum();
            sum.total += report.traffic.messages();
            sum.unlisted += (report.traffic.messages() - listed).max(0.0);
        }
        sum
    }

    /// Returns "X of Y messages/s"; `None` if all traffic is listed.
    pub(crate) fn describe(self) -> Option<String> {
        let unlisted = rate(self.unlisted);
        let total = rate(self.total);
        (self.unlisted > 0.0).then(|| format!("{unlisted} of {total} messages/s"))
    }
}

/// Whether a note is about bundles whose load is unknown.
pub(crate) const fn lacks_bundle_load(note: &Note) -> bool {
    matches!(
        note.what,
        Issue::BusiestOnly { .. }
            | Issue::BundlesUnknown { .. }
            | Issue::BadBundle { .. }
            | Issue::NoData { .. }
    )
}

/// A warning about the brokers that `--max-age` has removed, given their messages per second.
pub(super) fn stale_brokers(rates: &BTreeMap<BrokerId, f64>) -> Option<String> {
    let first = rates.keys().next()?;
    let lost = rate(rates.values().sum());
    let others = match rates.len() - 1 {
        0 => String::new(),
        others => format!(" and {}", count(others, "other broker")),
    };
    Some(format!(
        "--max-age leaves out {first}{others}, with {lost} messages/s"
    ))
}
