//! Replays events under one set of rules, and compares others.

use super::history::History;
use crate::text::count;
use deedbook::ids::Namespace;
use deedbook::pulsar::ownership::{Audit, Dropped, Event, Note, Observed, RuleSet};
use deedbook::pulsar::rules::BrokerTerms;
use serde::Serialize;
use std::collections::{BTreeMap, HashSet};

/// The maximum number of events that each list in the output holds. Further events are only
/// counted.
pub const LISTED_MAX: usize = 100_000;

/// The maximum memory that the bundles of all replays may take, by estimate, in bytes.
pub(super) const KEPT_BYTES_MAX: usize = 512 << 20;

/// The maximum length of a reason in a list. A reason may quote its input.
const REASON_CHARS_MAX: usize = 300;

/// The first entries of a list, and how many more there are.
#[derive(Debug, Serialize)]
pub(super) struct Listed<T> {
    pub(super) first: Vec<T>,
    pub(super) left: u64,
}

/// A line that is not an event.
#[derive(Debug, Serialize)]
pub(super) struct Unreadable {
    pub(super) line: u64,
    pub(super) text: String,
}

/// An event that changed nothing.
#[derive(Debug, Serialize)]
pub(super) struct DroppedEvent {
    pub(super) line: u64,
    pub(super) bundle: String,
    pub(super) reason: &'static str,
    pub(super) text: String,
}

/// An event that two sets of rules decide differently.
#[derive(Debug, Serialize)]
pub(super) struct Decision {
    pub(super) line: u64,
    pub(super) bundle: String,
    /// Why the rules of `--rules` drop the event, or `None` if they accept it.
    pub(super) here: Option<String>,
    /// Why the rules of `--compare` drop the event, or `None` if they accept it.
    pub(super) there: Option<String>,
}

/// The replay of the same events under other rules.
pub(super) struct Comparison {
    pub(super) audit: Audit,
    pub(super) dropped: u64,
    pub(super) decisions: Listed<Decision>,
}

/// The state and the counts of a replay.
pub(super) struct Replay {
    pub(super) audit: Audit,
    pub(super) history: History,
    namespaces: HashSet<Namespace>,
    /// The estimated memory of the records in all audits, in bytes.
    record_bytes: usize,
    pub(super) comparisons: Vec<Comparison>,
    /// A second replay under Apache Pulsar's rules, to check that both give the same owners. `None`
    /// unless the main replay uses deedbook's rules.
    pulsar_audit: Option<Audit>,
    pub(super) lines: u64,
    pub(super) events: u64,
    pub(super) removals: u64,
    pub(super) accepted: u64,
    pub(super) notes: BTreeMap<Note, u64>,
    pub(super) reasons: BTreeMap<&'static str, u64>,
    pub(super) dropped: Listed<DroppedEvent>,
    pub(super) unreadable: Listed<Unreadable>,
    /// The highest timestamp of any event, in milliseconds.
    pub(super) latest_ms: i64,
    pub(super) interrupted: bool,
}

impl<T> Default for Listed<T> {
    fn default() -> Self {
        Self {
            first: Vec::new(),
            left: 0,
        }
    }
}

impl<T> Listed<T> {
    fn push(&mut self, entry: impl FnOnce() -> T) {
        if self.first.len() < LISTED_MAX {
            self.first.push(entry());
        } else {
            self.left += 1;
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.first.len() as u64 + self.left
    }
}

impl Replay {
    pub(super) fn new(rules: RuleSet, compare: &[RuleSet], brokers: BrokerTerms) -> Self {
        let audit = |rules| Audit::new(rules).with_brokers(brokers);
        let comparisons = compare.iter().map(|&rules| Comparison {
            audit: audit(rules),
            dropped: 0,
            decisions: Listed::default(),
        });
        Self {
            audit: audit(rules),
            history: History::default(),
            namespaces: HashSet::new(),
            record_bytes: 0,
            comparisons: comparisons.collect(),
            pulsar_audit: (rules == RuleSet::Native).then(|| audit(RuleSet::PulsarSystemTopic)),
            lines: 0,
            events: 0,
            removals: 0,
            accepted: 0,
            notes: BTreeMap::new(),
            reasons: BTreeMap::new(),
            dropped: Listed::default(),
            unreadable: Listed::default(),
            latest_ms: 0,
            interrupted: false,
        }
    }

    /// Why the export is partial, if that is known.
    pub(super) fn missing_history(&self) -> Option<String> {
        let compacted = self
            .history
            .missing_compacted()
            .filter(|_| self.has_history());
        self.history.truncation().or(compacted)
    }

    /// Why the export may be partial, although that is not known.
    pub(super) fn doubt(&self) -> Option<String> {
        self.history
            .doubt()
            .filter(|_| self.has_history() && !self.interrupted)
    }

    /// Returns whether the input is a history of events. An export of a metadata store has only the
    /// current records.
    fn has_history(&self) -> bool {
        self.audit.rules() != RuleSet::PulsarMetadataStore
    }

    /// Describes how many bundles end with another owner than under the brokers' rules, if any do.
    pub(super) fn wrong_owners(&self) -> Option<String> {
        let differences = self.audit.differences(self.pulsar_audit.as_ref()?);
        let wrong = differences.filter(|(_, here, there)| {
            let [here, there] = [here, there].map(|row| (*row)?.observed.record.holder());
            here.is_some() && there.is_some() && here != there
        });
        let wrong = Some(wrong.count()).filter(|wrong| *wrong > 0)?;
        Some(format!(
            "the native rules drop events that Pulsar's brokers accept, and end with other owners \
             for {}; omit --rules to get the brokers' owners",
            count(wrong, "bundle")
        ))
    }

    /// Whether the bundles take more than [`KEPT_BYTES_MAX`].
    pub(super) fn is_full(&self) -> bool {
        let namespace_bytes = self.namespaces.len() * 2048 * (1 + self.comparisons.len());
        self.record_bytes + namespace_bytes + self.history.count() * 32 > KEPT_BYTES_MAX
    }

    /// Returns whether the file was read to its end, and had no events and no unreadable lines.
    pub(super) fn is_empty(&self) -> bool {
        !self.interrupted && self.events == 0 && self.unreadable.count() == 0
    }

    /// Counts a line that is not an event.
    pub(super) fn reject_line(&mut self, text: String) {
        let line = self.lines;
        self.unreadable.push(|| Unreadable {
            line,
            text: shortened(&text),
        });
    }

    /// Applies an event under each set of rules.
    pub(super) fn apply(&mut self, event: &Event, notes: &[Note]) {
        self.events += 1;
        for &note in notes {
            *self.notes.entry(note).or_default() += 1;
        }
        match &event.observed {
            Some(observed) => self.latest_ms = self.latest_ms.max(observed.timestamp_ms),
            None => self.removals += 1,
        }
        let line = self.lines;
        let bundle = || event.bundle.to_string();
        self.history.read(line, event);
        if !self.namespaces.contains(event.bundle.namespace()) {
            self.namespaces.insert(event.bundle.namespace().clone());
        }
        let mut apply = |audit: &mut Audit| {
            let kept = |audit: &Audit| {
                audit
                    .get(&event.bundle)
                    .map_or(0, |row| bytes(&row.observed))
            };
            self.record_bytes -= kept(audit);
            let dropped = audit.apply(line, event).err();
            self.record_bytes += kept(audit);
            dropped
        };
        let here = apply(&mut self.audit);
        self.pulsar_audit.as_mut().map(&mut apply);
        for other in &mut self.comparisons {
            let there = apply(&mut other.audit);
            other.dropped += u64::from(there.is_some());
            if here.is_some() != there.is_some() {
                let words = |why: Option<&Dropped>| why.map(|why| shortened(&why.to_string()));
                other.decisions.push(|| Decision {
                    line,
                    bundle: bundle(),
                    here: words(here.as_ref()),
                    there: words(there.as_ref()),
                });
            }
        }
        let Some(why) = here else {
            self.accepted += 1;
            return;
        };
        *self.reasons.entry(why.name()).or_default() += 1;
        self.dropped.push(|| DroppedEvent {
            line,
            bundle: bundle(),
            reason: why.name(),
            text: shortened(&why.to_string()),
        });
    }
}

/// Estimates the memory that an audit needs for a record, in bytes.
fn bytes(observed: &Observed) -> usize {
    let record = &observed.record;
    let brokers = [&record.source, &record.destination].into_iter();
    let names = brokers.chain(observed.children.values()).flatten();
    256 + observed.children.len() * 64 + names.map(|name| name.len()).sum::<usize>()
}

fn shortened(reason: &str) -> String {
    let mut chars = reason.chars();
    let mut short: String = chars.by_ref().take(REASON_CHARS_MAX).collect();
    short.extend(chars.next().map(|_| "..."));
    short
}
