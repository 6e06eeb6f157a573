//! Recognises an export of the ownership topic that lacks its compacted part.
//!
//! A complete export starts with the compacted part, which has one record for each bundle, of any
//! version. After that part a new bundle starts at version 1. An export without it shows only the
//! bundles that changed lately, and each of them starts in the middle of its history.

use deedbook::ids::BundleId;
use deedbook::pulsar::ownership::Event;
use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// How the history of each bundle starts.
#[derive(Debug, Default)]
pub(super) struct Starts {
    /// Hashes of the bundles that had an event, including removed ones.
    seen: HashSet<u64>,
    /// Whether a bundle had a second event, so that any compacted part is over.
    is_past_compacted: bool,
    /// How many bundles start above version 1 before that, at rest and in flight.
    at_rest: u64,
    in_flight: u64,
    first_in_flight: Option<Start>,
    /// The first bundle that starts above version 1 after any compacted part.
    late: Option<Start>,
}

#[derive(Debug)]
struct Start {
    line: u64,
    bundle: BundleId,
    version: i64,
}

impl Starts {
    pub(super) fn read(&mut self, line: u64, event: &Event) {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&event.bundle);
        if !self.seen.insert(hash) {
            self.is_past_compacted = true;
            return;
        }
        let record = event.observed.as_ref().map(|observed| &observed.record);
        let Some(record) = record.filter(|record| record.version > 1) else {
            return;
        };
        let start = || Start {
            line,
            bundle: event.bundle.clone(),
            version: record.version,
        };
        if self.is_past_compacted {
            self.late.get_or_insert_with(start);
        } else if record.state.is_in_flight() {
            self.in_flight += 1;
            self.first_in_flight.get_or_insert_with(start);
        } else {
            self.at_rest += 1;
        }
    }

    /// How many bundles had an event.
    pub(super) fn count(&self) -> usize {
        self.seen.len()
    }

    /// The evidence that the compacted part is missing, and what to do; none without evidence.
    pub(super) fn missing(&self) -> Option<String> {
        // A compaction catches few bundles in flight, while every change starts that way.
        let in_flight = self.first_in_flight.as_ref();
        let in_flight = in_flight.filter(|_| self.in_flight > self.at_rest);
        let Start {
            line,
            bundle,
            version,
        } = in_flight.or(self.late.as_ref())?;
        Some(format!(
            "the export lacks the compacted part of the topic: {bundle} first appears at version \
             {version} (line {line}), and bundles that did not change recently are missing. Read \
             the topic with readCompacted, as docs/pulsar.md shows"
        ))
    }
}
