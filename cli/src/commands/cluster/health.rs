//! What the brokers report about their hooks: the bundles that they own but do not serve.

use crate::moment::length;
use crate::text::count;
use deedbook::channel::Health;
use deedbook::ids::{BrokerId, BundleId};
use deedbook::state::State;
use deedbook::table::{Destination, Table};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The health reports of all brokers together.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Hooks {
    /// The unserved bundles, beginning with the one that has been unserved the longest.
    pub(super) unserved: Vec<Unserved>,
    /// The last failed hook of each broker.
    pub(super) failed_hooks: Vec<Failed>,
    /// For each broker, the number of unserved bundles that its health report counts but does not
    /// list by name.
    #[serde(skip)]
    pub(super) unlisted: BTreeMap<BrokerId, usize>,
    /// The faults that brokers report about themselves.
    #[serde(skip)]
    pub(super) self_reported_faults: Vec<(BrokerId, String)>,
}

/// A bundle that is assigned or owned, but not served.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Unserved {
    pub(super) bundle: BundleId,
    /// The broker that is releasing the bundle or is to serve it, or else the last one that tried.
    pub(super) broker: BrokerId,
    /// The hook of `broker` that the bundle waits for, or `None` while it waits for the leader.
    pub(super) hook: Option<&'static str>,
    /// How long the bundle has been unserved over all attempts, in seconds.
    pub(super) seconds: u64,
    pub(super) failed_attempts: u32,
    /// The error of a failed attempt, which happened on `error_broker`.
    pub(super) error: Option<String>,
    pub(super) error_broker: Option<BrokerId>,
}

/// A hook that failed.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Failed {
    pub(super) broker: BrokerId,
    pub(super) hook: &'static str,
    pub(super) bundle: BundleId,
    pub(super) error: String,
    pub(super) seconds_ago: u64,
}

impl Hooks {
    /// Merges the reports. Several brokers may have tried the same bundle.
    pub(super) fn from_reports(reports: BTreeMap<BrokerId, Health>, table: &Table) -> Self {
        let mut hooks = Self::default();
        let mut bundles: BTreeMap<BundleId, Unserved> = BTreeMap::new();
        for (reporter, health) in reports {
            let unlisted = health.unserved_count.saturating_sub(health.unserved.len());
            if unlisted > 0 {
                hooks.unlisted.insert(reporter.clone(), unlisted);
            }
            let self_reported_faults = health.problems.into_iter();
            hooks
                .self_reported_faults
                .extend(self_reported_faults.map(|text| (reporter.clone(), text)));
            for one in health.unserved {
                // The log is newer than any report.
                let Some(record) = table.get(&one.bundle).map(|row| &row.record) else {
                    continue;
                };
                let holder = record.holder().map(|holder| &holder.broker);
                let next = record.destination().map(Destination::from_name);
                let hook = match (record.state(), next) {
                    (State::Releasing, _) => Some("release"),
                    (State::Free | State::Deleted, _) | (_, Some(Destination::Suspended)) => {
                        continue;
                    }
                    (_, Some(Destination::Unassigned { .. })) => None,
                    _ => Some("acquire"),
                };
                let broker = holder.or(next.and_then(Destination::broker));
                let merged = bundles.entry(one.bundle.clone()).or_insert(Unserved {
                    bundle: one.bundle,
                    broker: broker.unwrap_or(&one.broker).clone(),
                    hook,
                    seconds: 0,
                    failed_attempts: 0,
                    error: None,
                    error_broker: None,
                });
                merged.seconds = merged.seconds.max(one.unserved_for.as_secs());
                merged.failed_attempts = merged.failed_attempts.max(one.failed_attempts);
                if one.error.is_some() {
                    (merged.error, merged.error_broker) = (one.error, Some(reporter.clone()));
                }
            }
            hooks
                .failed_hooks
                .extend(health.last_failure.map(|failure| Failed {
                    broker: reporter,
                    hook: failure.kind,
                    bundle: failure.bundle,
                    error: failure.reason,
                    seconds_ago: failure.ago.as_secs(),
                }));
        }
        hooks.unserved = bundles.into_values().collect();
        hooks.unserved.sort_by_key(|entry| Reverse(entry.seconds));
        hooks
    }

    /// Returns an unserved bundle whose key range overlaps that of `bundle`, if there is one.
    pub(super) fn overlapping(&self, bundle: &BundleId) -> Option<&Unserved> {
        self.unserved.iter().find(|entry| {
            entry.bundle.namespace() == bundle.namespace()
                && entry.bundle.range().overlaps(bundle.range())
        })
    }

    /// How many of a broker's bundles are not served.
    pub(super) fn unserved_on(&self, broker: &BrokerId) -> usize {
        let listed = self.unserved.iter().filter(|entry| entry.broker == *broker);
        listed.count() + self.unlisted.get(broker).unwrap_or(&0)
    }
}

/// Says for how long and why the bundle is unserved, as the end of a sentence that names it.
impl fmt::Display for Unserved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "unserved for {}",
            length(Duration::from_secs(self.seconds))
        )?;
        let attempts = count(self.failed_attempts.max(1), "failed attempt");
        match (self.hook, &self.error, &self.error_broker) {
            (Some("release"), ..) => write!(f, "; {} is still releasing it", self.broker),
            (None, Some(error), _) => write!(f, " after {attempts}: {error:?}"),
            (None, None, _) => f.write_str("; it waits for a broker"),
            (_, Some(error), Some(broker)) => {
                write!(f, " after {attempts}; the error on {broker} is {error:?}")
            }
            _ => write!(f, "; {} is still opening it", self.broker),
        }
    }
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let broker = &self.broker;
        let hook = self.hook;
        let bundle = &self.bundle;
        let error = &self.error;
        let ago = length(Duration::from_secs(self.seconds_ago));
        write!(
            f,
            "The {hook} hook of {broker} failed {ago} ago for {bundle}: {error:?}."
        )
    }
}
