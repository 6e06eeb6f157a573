//! Offers and merges in words. The record of a bundle alone does not show them.

use deedbook::ids::BundleId;
use deedbook::protocol::signals::probe;
use deedbook::state::{Offer, Record, Row};
use deedbook::table::{RowChange, Table};
use std::collections::HashSet;
use std::fmt;

/// The offer that a bundle is part of. For either part of a merge it names the other one.
pub(super) fn offer_of(table: &Table, bundle: &BundleId) -> Option<Offer> {
    table.offer(bundle).cloned().or_else(|| {
        let key_before = bundle.range().lower().checked_sub(1)?;
        let (left, row) = table.at_key(bundle.namespace(), key_before)?;
        let is_part = matches!(table.offer(left)?, Offer::Merge { right } if right == bundle);
        (is_part && table.get(bundle)?.version == row.version).then(|| Offer::Merge {
            right: left.clone(),
        })
    })
}

/// Whether an offer only asks the owner to confirm that it serves the bundle.
pub(super) fn is_probe(offer: &Offer) -> bool {
    offer.destination() == Some(probe())
}

/// An offer or a probe in words.
pub(super) fn in_words(offer: &Offer) -> String {
    match is_probe(offer) {
        true => "probed: waiting for its owner to confirm that it serves it".to_owned(),
        false => offer.to_string(),
    }
}

/// The record of a bundle in words, and its offer if it has one.
pub(super) fn record_with_offer(table: &Table, bundle: &BundleId, row: &Row) -> String {
    match offer_of(table, bundle) {
        Some(offer) => format!("{}; {}", row.record, in_words(&offer)),
        None => row.record.to_string(),
    }
}

/// A change that only version 2 of the rules allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Offered(Offer),
    /// An offer was withdrawn, or a split was given up.
    CalledOff,
    Merged {
        into: BundleId,
    },
    ProbeEnded,
}

/// Names the steps in a sequence of changes.
#[derive(Debug, Default)]
pub(super) struct StepReader {
    /// The end of a probe looks like that of any other offer.
    probed: HashSet<BundleId>,
}

impl StepReader {
    /// The step that a change is, by the table right after it.
    pub(super) fn read(&mut self, change: &RowChange, table: &Table) -> Option<Step> {
        let was_probed = self.probed.remove(&change.bundle);
        match Step::of(change, table)? {
            Step::CalledOff if was_probed => Some(Step::ProbeEnded),
            step => {
                self.probed
                    .extend(step.is_of_probe().then(|| change.bundle.clone()));
                Some(step)
            }
        }
    }
}

impl Step {
    fn of(change: &RowChange, table: &Table) -> Option<Self> {
        let (before, after) = (change.before.as_ref()?, change.after.as_ref()?);
        let bundle = &change.bundle;
        match (&before.record, &after.record) {
            (before, Record::Owned { owner }) if before.holder() == Some(owner) => {
                Some(offer_of(table, bundle).map_or(Self::CalledOff, Self::Offered))
            }
            (Record::Owned { .. }, Record::Deleted) => {
                let (into, _) = table.at_key(bundle.namespace(), bundle.range().lower())?;
                Some(Self::Merged { into: into.clone() })
            }
            _ => None,
        }
    }

    /// Whether it starts or ends a probe, which moves nothing.
    pub(super) fn is_of_probe(&self) -> bool {
        matches!(self, Self::Offered(offer) if is_probe(offer)) || *self == Self::ProbeEnded
    }

    /// Its stable name.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Offered(offer) if is_probe(offer) => "probed",
            Self::ProbeEnded => "probe_ended",
            Self::Offered(_) => "offered",
            Self::CalledOff => "called_off",
            Self::Merged { .. } => "merged",
        }
    }
}

impl fmt::Display for Step {
    /// What follows the name of the bundle in a sentence.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offered(offer) => write!(f, "is {}", in_words(offer)),
            Self::ProbeEnded => f.write_str("is no longer probed"),
            Self::CalledOff => f.write_str("is unchanged: the change was cancelled"),
            Self::Merged { into } => write!(f, "was merged into {into}"),
        }
    }
}
