//! Decides whether an export of the ownership topic is known to be partial.
//!
//! A complete export starts with the compacted part, which has one record for each bundle, of any
//! version. After that part a new bundle starts at version 1. The events alone seldom show whether
//! the compacted part was read, so the export script of the manual records it.

use deedbook::ids::BundleId;
use deedbook::pulsar::ownership::Event;
use serde::Deserialize;
use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

const READ_COMPACTED: &str = "A reader with readCompacted sees the whole topic, such as that of \
                              Pulsar's Python client with is_read_compacted=True";

/// A line in which the export script records what it has read.
#[derive(Debug, Deserialize)]
#[serde(tag = "export", rename_all = "lowercase")]
pub(super) enum Marker {
    Begin {
        #[serde(rename = "readCompacted")]
        read_compacted: bool,
    },
    End,
    /// Marks an export of the metadata store, which has one record for each of its `bundles`.
    Store {
        bundles: usize,
    },
}

/// How an export was read, and how the history of each bundle starts in it.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Whether the reader asked for the compacted part, if the export says so.
    read_compacted: Option<bool>,
    /// Whether a `Begin` marker was read, and no `End` marker after it.
    is_open: bool,
    /// Whether an `End` marker was read without a `Begin` marker before it.
    lacks_begin: bool,
    /// How many bundles the metadata store had, if the export is of one.
    stored: Option<usize>,
    /// Hashes of the bundles that had an event, including removed ones.
    seen: HashSet<u64>,
    /// Whether reading has passed the compacted part of the topic. That part has one event per
    /// bundle, so a bundle's second event shows that it has ended.
    is_past_compacted: bool,
    /// Whether the export seems to begin with a compacted part: some bundle's first event was not
    /// in flight, and came before any bundle had a second event.
    has_settled_start: bool,
    /// The first bundle that starts above version 1.
    first: Option<Start>,
    /// The first bundle that starts above version 1 after any compacted part has ended.
    late: Option<Start>,
}

#[derive(Debug)]
struct Start {
    line: u64,
    bundle: BundleId,
    version: i64,
}

impl History {
    pub(super) const fn mark(&mut self, marker: &Marker) {
        match *marker {
            Marker::Begin { read_compacted } => {
                (self.is_open, self.read_compacted) = (true, Some(read_compacted));
            }
            Marker::End => self.lacks_begin |= !std::mem::replace(&mut self.is_open, false),
            Marker::Store { bundles } => self.stored = Some(bundles),
        }
    }

    /// Examines a line of a Pulsar tool's own log for evidence that the compacted part of the topic
    /// was read. `pulsar-client` logs the settings of its reader, which include `readCompacted`.
    pub(super) fn read_log(&mut self, line: &str) {
        if line.contains("\"readCompacted\":true") {
            self.read_compacted = Some(true);
        }
    }

    /// Notes that `pulsar-client` has printed an event. That tool skips the compacted part.
    pub(super) fn read_by_client(&mut self) {
        self.read_compacted.get_or_insert(false);
    }

    pub(super) fn read(&mut self, line: u64, event: &Event) {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&event.bundle);
        if !self.seen.insert(hash) {
            self.is_past_compacted = true;
            return;
        }
        let Some(record) = event.observed.as_ref().map(|observed| &observed.record) else {
            return;
        };
        self.has_settled_start |= !self.is_past_compacted && !record.state.is_in_flight();
        if record.version <= 1 {
            return;
        }
        let start = || Start {
            line,
            bundle: event.bundle.clone(),
            version: record.version,
        };
        self.first.get_or_insert_with(start);
        if self.is_past_compacted {
            self.late.get_or_insert_with(start);
        }
    }

    /// How many bundles had an event.
    pub(super) fn count(&self) -> usize {
        self.seen.len()
    }

    /// Returns a warning if the export may lack the compacted part, although it is not known to be
    /// partial.
    pub(super) fn doubt(&self) -> Option<String> {
        let reason = match self.read_compacted {
            _ if self.truncation().is_some() || self.missing_compacted().is_some() => return None,
            Some(false) => {
                "was read without readCompacted, so it lacks any bundle whose events \
                            were trimmed"
            }
            None if self.first.is_some() && self.stored.is_none() => {
                "does not say whether it was read with readCompacted"
            }
            _ => return None,
        };
        Some(format!(
            "the export {reason}; it is taken as complete. {READ_COMPACTED}"
        ))
    }

    /// Returns an error message if the markers show that the export is truncated.
    pub(super) fn truncation(&self) -> Option<String> {
        let found = self.count();
        let reason = match self.stored {
            Some(stored) if found < stored => format!("{found} of the store's {stored} bundles"),
            _ if self.is_open => "no end line, so its reader stopped early".to_owned(),
            _ if self.lacks_begin => "no begin line, so its first events are missing".to_owned(),
            _ => return None,
        };
        Some(format!("the export has {reason}. Export again"))
    }

    /// Returns an error message if the events show that the compacted part is missing.
    pub(super) fn missing_compacted(&self) -> Option<String> {
        let Start {
            line,
            bundle,
            version,
        } = match self.read_compacted {
            _ if self.stored.is_some() => None,
            Some(true) => None,
            // The compacted part has at least the owner of the load topics, which is in a settled
            // state.
            None if self.has_settled_start => self.late.as_ref(),
            _ => self.first.as_ref(),
        }?;
        Some(format!(
            "the export lacks the compacted part of the topic: {bundle} first appears at version \
             {version} (line {line}), and bundles that did not change recently are missing. \
             {READ_COMPACTED}"
        ))
    }
}
