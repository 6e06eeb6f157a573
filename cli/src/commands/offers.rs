//! Records, offers and merges in words, without the reserved names that the log stores.

use deedbook::ids::{BrokerId, BundleId};
use deedbook::internal::decode_notice;
use deedbook::state::{Offer, Record, Row};
use deedbook::table::{Destination, RowChange, Table, Transition};
use std::collections::HashMap;
use std::fmt;

/// Returns the offer that a bundle is part of. For either bundle of a merge, the result names the
/// other one.
pub(super) fn offer_of(table: &Table, bundle: &BundleId) -> Option<Offer> {
    let partner = table.merge_partner(bundle).cloned();
    let merge = partner.map(|right| Offer::Merge { right });
    merge.or_else(|| table.offer(bundle).cloned())
}

/// Returns whether an offer is a probe, which only asks the owner to confirm that it serves the
/// bundle.
pub(super) fn is_probe(offer: &Offer) -> bool {
    let destination = offer.destination().map(Destination::from_name);
    destination.is_some_and(|destination| destination.broker().is_none())
}

/// A record in words.
pub(super) fn describe_record(record: &Record) -> String {
    if let Some((name, broker)) = decode_notice(record) {
        return format!("notice `{name}` about {broker}");
    }
    match (
        record.destination().map(Destination::from_name),
        record.holder(),
    ) {
        (None | Some(Destination::Broker(_)), _) => record.to_string(),
        (Some(to), Some(source)) => format!("Releasing from {source} -> {to}"),
        (Some(Destination::Suspended), None) => "suspended".to_owned(),
        (Some(to), None) if to.is_probe() => "probe".to_owned(),
        (Some(_), None) => "waiting for a broker".to_owned(),
    }
}

/// An offer or a probe in words.
pub(super) fn describe_offer(offer: &Offer) -> String {
    match is_probe(offer) {
        true => "probed: waiting for its owner to confirm that it serves it".to_owned(),
        false => offer.to_string(),
    }
}

/// The record of a bundle in words, and its offer if it has one.
pub(super) fn record_with_offer(table: &Table, bundle: &BundleId, row: &Row) -> String {
    let record = describe_record(&row.record);
    match offer_of(table, bundle) {
        Some(offer) => format!("{record}; {}", describe_offer(&offer)),
        None => record,
    }
}

/// A change that concerns an offer, a probe or a merge. Only protocol version 2 allows these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Offered(Offer),
    /// An offer was withdrawn, or a split was cancelled.
    Cancelled,
    Merged {
        into: BundleId,
    },
    ProbeEnded,
}

/// Decodes the meaning of row changes, which must be passed to it in log order.
#[derive(Debug, Default)]
pub(super) struct StepReader {
    /// The unanswered probes. They are remembered because the end of a probe looks like the end of
    /// any other offer.
    probes: HashMap<BundleId, Offer>,
}

impl StepReader {
    /// Decodes the meaning of a change. `table` must be the table right after it.
    pub(super) fn transition<'a>(
        &mut self,
        change: &'a RowChange,
        author: Option<&BrokerId>,
        table: &'a Table,
    ) -> Transition<'a> {
        let bundle = &change.bundle;
        let transition =
            Transition::decode(change, self.probes.remove(bundle).as_ref(), author, table);
        let probe = table.offer(bundle).filter(|offer| is_probe(offer));
        self.probes
            .extend(probe.map(|probe| (bundle.clone(), probe.clone())));
        transition
    }

    /// Decodes a change as a [`Step`], or returns `None` if it is another kind of change. `table`
    /// must be the table right after it.
    pub(super) fn read(&mut self, change: &RowChange, table: &Table) -> Option<Step> {
        Step::from_transition(self.transition(change, None, table), &change.bundle, table)
    }
}

impl Step {
    pub(super) fn from_transition(
        transition: Transition<'_>,
        bundle: &BundleId,
        table: &Table,
    ) -> Option<Self> {
        match transition {
            Transition::Offered { .. }
            | Transition::MergeOffered { .. }
            | Transition::ProbeSent => offer_of(table, bundle).map(Self::Offered),
            Transition::Withdrawn | Transition::SplitCancelled => Some(Self::Cancelled),
            Transition::ProbeAnswered => Some(Self::ProbeEnded),
            Transition::Merged { into } => Some(Self::Merged { into: into.clone() }),
            _ => None,
        }
    }

    /// Returns whether this step starts or ends a probe, which moves nothing.
    pub(super) fn is_probe_step(&self) -> bool {
        matches!(self, Self::Offered(offer) if is_probe(offer)) || *self == Self::ProbeEnded
    }

    /// Returns the stable name of this kind of step, for scripts.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Offered(offer) if is_probe(offer) => "probed",
            Self::ProbeEnded => "probe_ended",
            Self::Offered(_) => "offered",
            Self::Cancelled => "called_off",
            Self::Merged { .. } => "merged",
        }
    }
}

impl fmt::Display for Step {
    /// Writes the rest of a sentence that begins with the name of the bundle.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offered(offer) => write!(f, "is {}", describe_offer(offer)),
            Self::ProbeEnded => f.write_str("is no longer probed"),
            Self::Cancelled => f.write_str("is unchanged: the change was cancelled"),
            Self::Merged { into } => write!(f, "was merged into {into}"),
        }
    }
}
