//! A scenario whose load comes from saved reports.

use crate::Error;
use crate::load::{UnlistedTraffic, lacks_bundle_load, moments, read_reports};
use crate::text::{count, rate};
use deedbook::planner::ClusterLoad;
use deedbook::pulsar::reports::Issue;
use deedbook::sim::scenario::Scenario;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// A scenario with what is known about the origin of its load.
pub(super) struct Recording {
    pub(super) scenario: Scenario,
    pub(super) notes: Vec<String>,
    pub(super) moments: Vec<(Duration, String)>,
    /// The length and interval of the recording, or `None` unless the load was recorded over time.
    pub(super) sampling: Option<Sampling>,
}

/// For how long a load was recorded, and how often.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sampling {
    pub(super) length: Duration,
    pub(super) step: Duration,
}

/// Reads the load in one directory, or in a directory for each point in time.
pub(super) fn recorded(
    directory: &Path,
    every: Duration,
    others: &[&Path],
) -> Result<Recording, Error> {
    let (directories, skipped) = moments(directory)?;
    let mut notes = Vec::from_iter(skipped);
    let mut moments = Vec::new();
    if let [first, .., last] = directories.as_slice() {
        let first = first.display();
        let last = last.display();
        notes.push(format!(
            "one directory for each point in time, from {first} to {last}"
        ));
        let names = directories.iter().map(|directory| directory.file_name());
        let names = names.map(|name| name.unwrap_or_default().to_string_lossy().into_owned());
        moments = (0..).map(|moment| every * moment).zip(names).collect();
    }
    let mut history = Vec::new();
    let mut value_notes = Vec::new();
    let mut unlisted = Vec::new();
    for (moment, directory) in (0..).zip(directories) {
        let mut reports = read_reports(&[directory], others)?;
        let (load, mut report_notes) = reports.take_cluster(None, &[])?;
        notes.append(&mut reports.warnings);
        if report_notes.iter().any(lacks_bundle_load) {
            unlisted.push(UnlistedTraffic::new(load.brokers.values()));
        }
        history.push((every * moment, load));
        // A number that is written as text counts all the same.
        report_notes.retain(|note| !matches!(note.what, Issue::NumberAsText { .. }));
        value_notes.extend(report_notes.iter().map(ToString::to_string));
    }
    let most = unlisted
        .into_iter()
        .max_by(|a, b| a.unlisted.total_cmp(&b.unlisted));
    let most = most.and_then(UnlistedTraffic::describe);
    notes.extend(most.map(|traffic| format!("bundles without load data carry up to {traffic}")));
    notes.extend(recorded_moves(&history));
    // A summary shows only the first notes, so those on missing input come first.
    notes.append(&mut value_notes);
    let mut seen = BTreeSet::new();
    notes.retain(|note| seen.insert(note.clone()));
    let scenario = Scenario::recorded(history.iter().map(|(from, load)| (*from, load)));
    Ok(Recording {
        scenario,
        notes,
        sampling: moments.last().map(|(last, _)| Sampling {
            length: last.saturating_add(every),
            step: every,
        }),
        moments,
    })
}

/// Returns a note that counts the bundles that left a running broker in the recorded history, or
/// `None` if none did. The simulation does not replay those moves, so it differs from the
/// recording.
fn recorded_moves(history: &[(Duration, ClusterLoad)]) -> Option<String> {
    let mut moves = 0_usize;
    let mut messages = 0.0;
    for ((_, before), (_, after)) in history.iter().zip(history.iter().skip(1)) {
        let mut owners = BTreeMap::new();
        for (broker, report) in &before.brokers {
            if after.brokers.contains_key(broker) {
                owners.extend(report.bundles.keys().map(|bundle| (bundle, broker)));
            }
        }
        for (broker, report) in &after.brokers {
            for (bundle, load) in &report.bundles {
                if owners.get(bundle).is_some_and(|owner| *owner != broker) {
                    moves += 1;
                    messages += load.map_or(0.0, |load| load.short_term.messages());
                }
            }
        }
    }
    let described = count(moves, "recorded move");
    let messages = rate(messages);
    (moves > 0).then(|| {
        format!("not replayed, but left to the strategy: {described} with {messages} messages/s")
    })
}
