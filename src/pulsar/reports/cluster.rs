//! The reports of a cluster's brokers, combined.

use super::error::Error;
use super::load_report::LoadReport;
use super::note::{Issue, Note};
use super::read::Reading;
use crate::ids::{BrokerId, BundleId};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

/// The maximum number of brokers in a cluster.
pub const BROKERS_MAX: usize = 10_000;

/// The maximum number of bundles in all load reports of a cluster together. Input with more is
/// refused.
#[doc(hidden)]
pub const CLUSTER_BUNDLES_MAX: usize = 1_000_000;

/// The reports of a cluster's brokers: one for each broker, and each bundle in one of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterReports {
    /// The report of each broker.
    pub reports: BTreeMap<BrokerId, LoadReport>,
    /// What was ignored or repaired, in order of the brokers.
    pub notes: Vec<Note>,
}

/// Combines the reports of a cluster's brokers.
///
/// Only the newest report of each broker is used. If several brokers claim a bundle, the newest
/// report wins, and ties go to the broker whose name sorts first. With `age_max`, reports that are
/// older than the newest by more than that are ignored. The order of the readings makes no
/// difference.
///
/// # Errors
///
/// [`Error::TooManyBrokers`] beyond [`BROKERS_MAX`] readings.
pub fn merge(
    readings: impl IntoIterator<Item = Reading>,
    age_max: Option<Duration>,
) -> Result<ClusterReports, Error> {
    let mut sorted = Vec::new();
    for reading in readings {
        if sorted.len() == BROKERS_MAX {
            return Err(Error::TooManyBrokers { max: BROKERS_MAX });
        }
        sorted.push(reading);
    }
    sorted.sort_by(newest_first);
    let newest_ms = sorted
        .first()
        .map_or(0, |reading| reading.report.updated_ms);
    let mut cluster = ClusterReports::default();
    let mut claims = BTreeMap::new();
    for reading in sorted {
        let age = Duration::from_millis(newest_ms - reading.report.updated_ms);
        match age_max.filter(|max| age > *max) {
            Some(max) => cluster.note(&reading.report.broker, Issue::Stale { age, max }),
            None => cluster.add(reading, &mut claims),
        }
    }
    cluster.notes.sort_by(|a, b| a.broker.cmp(&b.broker));
    Ok(cluster)
}

/// Orders load reports by time, the newest first. Ties are broken by the content of the reports and
/// then by their notes, so that the result does not depend on the order of the input.
fn newest_first(a: &Reading, b: &Reading) -> Ordering {
    let by_time = b.report.updated_ms.cmp(&a.report.updated_ms);
    by_time
        .then_with(|| a.report.partial_cmp(&b.report).unwrap_or(Ordering::Equal))
        .then_with(|| a.notes.len().cmp(&b.notes.len()))
        .then_with(|| texts(&a.notes).cmp(texts(&b.notes)))
}

/// Returns the `Debug` text of each note, as a sort key. The `Display` text may omit details.
fn texts(notes: &[Note]) -> impl Iterator<Item = String> {
    notes.iter().map(|note| format!("{note:?}"))
}

impl ClusterReports {
    /// Adds a broker's report to the cluster, without the bundles that earlier reports have claimed
    /// in `claims`. Ignores the report if the broker already has one. Reports must be added newest
    /// first.
    fn add(&mut self, reading: Reading, claims: &mut BTreeMap<BundleId, BrokerId>) {
        let Reading { mut report, notes } = reading;
        let broker = report.broker.clone();
        if let Some(newer) = self.reports.get(&broker) {
            let age = Duration::from_millis(newer.updated_ms - report.updated_ms);
            return self.note(&broker, Issue::Superseded { age });
        }
        self.notes.extend(notes);
        report
            .bundles
            .retain(|bundle, _| match claims.entry(bundle.clone()) {
                Entry::Vacant(free) => {
                    free.insert(broker.clone());
                    true
                }
                Entry::Occupied(claimed) => {
                    let bundle = bundle.clone();
                    let by = claimed.get().clone();
                    self.note(&broker, Issue::ClaimedBy { bundle, broker: by });
                    false
                }
            });
        self.reports.insert(broker, report);
    }

    fn note(&mut self, broker: &BrokerId, what: Issue) {
        let broker = broker.clone();
        self.notes.push(Note { broker, what });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pulsar::reports::read;

    /// Two texts that differ can give equal reports. The notes must not depend on which came first.
    #[test]
    fn merge_of_equal_reports_is_order_independent() {
        let reading = |bundle: &str| {
            let text = format!("{{\"name\": \"b:1\", \"bundles\": [{bundle:?}]}}");
            read(&mut serde_json::Deserializer::from_str(&text)).unwrap()
        };
        // The notes of the first two have the same text for people.
        let readings = ["acme/x", "acme/y", "other/x"].map(reading);
        for [a, b] in [[0, 1], [0, 2]] {
            let [a, b] = [a, b].map(|index: usize| readings[index].clone());
            assert_eq!(a.report, b.report);
            assert_ne!(a.notes, b.notes);
            assert_eq!(merge([a.clone(), b.clone()], None), merge([b, a], None));
        }
    }
}
