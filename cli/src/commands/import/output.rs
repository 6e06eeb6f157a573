//! The output of an import.

use super::replay::{Comparison, Decision, DroppedEvent, Listed, Replay, Unreadable};
use super::write_log::Written;
use deedbook::ids::{BundleId, Namespace};
use deedbook::pulsar::ownership::{Audit, AuditRow};
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

/// The output of an import. It borrows the bundles, since there may be many.
#[derive(Serialize)]
pub(super) struct Output<'a> {
    pub(super) file: String,
    pub(super) rules: String,
    pub(super) interrupted: bool,
    /// Why the export is known to lack part of the ownership topic, or `None` if nothing shows
    /// that.
    pub(super) missing_history: Option<String>,
    pub(super) lines: u64,
    pub(super) events: u64,
    pub(super) removals: u64,
    pub(super) accepted: u64,
    pub(super) dropped: &'a Listed<DroppedEvent>,
    pub(super) reasons: Vec<Counted>,
    pub(super) unreadable: &'a Listed<Unreadable>,
    pub(super) notes: Vec<Counted>,
    pub(super) brokers: Vec<BrokerOutput<'a>>,
    pub(super) namespaces: Vec<NamespaceOutput>,
    pub(super) bundles: Bundles<'a>,
    pub(super) in_flight: Vec<InFlight>,
    pub(super) compared: Vec<Compared<'a>>,
    pub(super) log: Option<Written>,
    /// The greatest number of rows of a list in text.
    #[serde(skip)]
    pub(super) rows_max: usize,
}

#[derive(Serialize)]
pub(super) struct Counted {
    pub(super) name: &'static str,
    pub(super) count: u64,
}

#[derive(Serialize)]
pub(super) struct BrokerOutput<'a> {
    pub(super) broker: &'a str,
    /// The number of bundles that the broker serves or still holds.
    pub(super) holds: u64,
    /// The number of bundles that are being assigned to the broker.
    pub(super) to_come: u64,
}

#[derive(Serialize)]
pub(super) struct NamespaceOutput {
    pub(super) namespace: String,
    pub(super) bundles: u64,
    pub(super) whole: bool,
    pub(super) overlaps: Vec<[String; 2]>,
    pub(super) gaps: Vec<String>,
}

#[derive(Serialize)]
struct BundleOutput<'a> {
    bundle: String,
    state: String,
    holder: Option<&'a str>,
    destination: Option<&'a str>,
    version: i64,
    line: u64,
}

#[derive(Serialize)]
pub(super) struct InFlight {
    pub(super) bundle: String,
    #[serde(rename = "standing")]
    pub(super) in_words: String,
    /// The milliseconds from the bundle's last event to the latest event of all, by the clocks of
    /// the brokers. `None` if the bundle's event has no timestamp.
    pub(super) for_ms: Option<i64>,
    pub(super) line: u64,
}

#[derive(Serialize)]
pub(super) struct Compared<'a> {
    pub(super) rules: String,
    pub(super) dropped: u64,
    pub(super) decisions: &'a Listed<Decision>,
    pub(super) bundles: Vec<Difference>,
}

/// A bundle that differs between two sets of rules.
#[derive(Serialize)]
pub(super) struct Difference {
    pub(super) bundle: String,
    /// The bundle's record under the rules of `--rules`, or `None` if it does not exist there.
    pub(super) here: Option<String>,
    /// The bundle's record under the rules of `--compare`, or `None` if it does not exist there.
    pub(super) there: Option<String>,
}

/// All bundles of an audit, serialized one after the other.
pub(super) struct Bundles<'a>(pub(super) &'a Audit);

impl Serialize for Bundles<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let rows = self.0.rows();
        to.collect_seq(rows.map(|(bundle, row)| BundleOutput::new(&bundle, row)))
    }
}

impl<'a> Output<'a> {
    pub(super) fn new(
        file: String,
        replay: &'a Replay,
        log: Option<Written>,
        rows_max: usize,
    ) -> Self {
        let audit = &replay.audit;
        let counted = |name, &count| Counted { name, count };
        let reasons = replay.reasons.iter().map(|(name, n)| counted(*name, n));
        let notes = replay.notes.iter().map(|(note, n)| counted(note.name(), n));
        let namespaces = audit
            .namespaces()
            .map(|namespace| NamespaceOutput::new(audit, namespace));
        let compared = replay
            .comparisons
            .iter()
            .map(|other| Compared::new(audit, other));
        Self {
            file,
            rules: audit.rules().to_string(),
            interrupted: replay.interrupted,
            missing_history: replay.missing_history(),
            lines: replay.lines,
            events: replay.events,
            removals: replay.removals,
            accepted: replay.accepted,
            dropped: &replay.dropped,
            reasons: reasons.collect(),
            unreadable: &replay.unreadable,
            notes: notes.collect(),
            brokers: brokers(audit),
            namespaces: namespaces.collect(),
            bundles: Bundles(audit),
            in_flight: in_flight(audit, replay.latest_ms),
            compared: compared.collect(),
            log,
            rows_max,
        }
    }

    /// Whether every line was read, and no key belongs to two bundles.
    pub(super) fn is_sound(&self) -> bool {
        let overlaps = |namespace: &NamespaceOutput| !namespace.overlaps.is_empty();
        self.unreadable.count() == 0 && !self.namespaces.iter().any(overlaps)
    }
}

fn brokers(audit: &Audit) -> Vec<BrokerOutput<'_>> {
    let mut counts: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for (_, row) in audit.rows() {
        let record = &row.observed.record;
        if let Some(holder) = record.holder() {
            counts.entry(holder).or_default().0 += 1;
        }
        if let Some(successor) = record.successor() {
            counts.entry(successor).or_default().1 += 1;
        }
    }
    let brokers = counts
        .into_iter()
        .map(|(broker, (holds, to_come))| BrokerOutput {
            broker,
            holds,
            to_come,
        });
    brokers.collect()
}

fn in_flight(audit: &Audit, latest_ms: i64) -> Vec<InFlight> {
    let rows = audit.rows();
    let rows = rows.filter(|(_, row)| row.observed.record.state.is_in_flight());
    let in_flight = rows.map(|(bundle, row)| InFlight {
        bundle: bundle.to_string(),
        in_words: row.observed.record.to_string(),
        for_ms: (row.observed.timestamp_ms != 0)
            .then(|| latest_ms.saturating_sub(row.observed.timestamp_ms)),
        line: row.number,
    });
    in_flight.collect()
}

impl NamespaceOutput {
    fn new(audit: &Audit, namespace: &Namespace) -> Self {
        let coverage = audit.coverage(namespace);
        let overlaps = coverage.overlaps.iter();
        Self {
            namespace: namespace.to_string(),
            bundles: audit.bundle_count(namespace) as u64,
            whole: coverage.is_whole(),
            overlaps: overlaps
                .map(|overlap| [overlap.first.to_string(), overlap.second.to_string()])
                .collect(),
            gaps: coverage.gaps.iter().map(ToString::to_string).collect(),
        }
    }
}

impl<'a> BundleOutput<'a> {
    fn new(bundle: &BundleId, row: &'a AuditRow) -> Self {
        let record = &row.observed.record;
        Self {
            bundle: bundle.to_string(),
            state: record.state.to_string(),
            holder: record.holder(),
            destination: record.successor(),
            version: record.version,
            line: row.number,
        }
    }
}

impl<'a> Compared<'a> {
    fn new(audit: &Audit, comparison: &'a Comparison) -> Self {
        let differences = audit.differences(&comparison.audit);
        let record = |row: &AuditRow| row.observed.record.to_string();
        Self {
            rules: comparison.audit.rules().to_string(),
            dropped: comparison.dropped,
            decisions: &comparison.decisions,
            bundles: differences
                .map(|(bundle, here, there)| Difference {
                    bundle: bundle.to_string(),
                    here: here.map(record),
                    there: there.map(record),
                })
                .collect(),
        }
    }
}
