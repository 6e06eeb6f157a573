//! What was ignored or repaired in a report.

use crate::ids::{self, BrokerId, BundleId};
use serde::ser::{Serialize, SerializeStruct, Serializer};
use std::fmt;
use std::time::Duration;

/// A value of a report that was ignored or repaired.
#[derive(Clone, Debug, PartialEq)]
pub struct Note {
    /// The broker whose report it is.
    pub broker: BrokerId,
    /// What was wrong.
    pub what: Issue,
}

/// A numeric field of a report, and the bundle that it belongs to, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The name in the report; `cpu.limit` is the limit within `cpu`.
    pub name: &'static str,
    /// The bundle that it belongs to; `None` for a field of the whole broker.
    pub bundle: Option<BundleId>,
}

/// What was wrong in a report, and so was ignored or repaired.
///
/// Texts from the report are truncated to 100 characters, with an ellipsis.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Issue {
    /// A number is missing.
    #[error("{field} is missing")]
    Missing {
        /// Which one.
        field: Field,
    },
    /// A number is written as text; it is used anyway.
    #[error("{field} is a number written as text")]
    NumberAsText {
        /// Which one.
        field: Field,
    },
    /// A value is not a number, or is impossibly large; it counts as unknown.
    #[error("{field} is {found}, {}; ignored", invalid_number_reason(found))]
    NotANumber {
        /// Which one.
        field: Field,
        /// The value in the report.
        found: String,
    },
    /// A number is negative; it counts as unknown.
    #[error("{field} is {found}, less than 0; ignored")]
    Negative {
        /// Which one.
        field: Field,
        /// The value in the report.
        found: f64,
    },
    /// A total of the broker is unknown; the sum over its bundles is used.
    #[error("{field} is unknown; the sum over the bundles counts")]
    Summed {
        /// Which one.
        field: Field,
    },
    /// A total of the broker is less than the sum over its bundles; the sum is used.
    #[error("{field} is {found}, less than the sum over the bundles, which counts")]
    BelowSum {
        /// Which one.
        field: Field,
        /// The value in the report.
        found: f64,
    },
    /// A resource has no known limit; it does not count.
    #[error("the limit of {resource} is unknown; {resource} does not count")]
    UnknownLimit {
        /// Its name in the report.
        resource: &'static str,
    },
    /// The report has no time; it counts as the oldest.
    #[error("the report has no time; it counts as the oldest")]
    NoTime,
    /// A field is unknown; it was ignored.
    #[error("the field {name:?} is unknown; ignored")]
    UnknownField {
        /// Its name.
        name: String,
    },
    /// More unknown fields, beyond those with a note of their own.
    #[error("{count} more fields are unknown; ignored")]
    MoreUnknownFields {
        /// How many.
        count: usize,
    },
    /// The list of owned bundles is missing; bundles with load count as owned.
    #[error("the list of owned bundles is missing; every bundle with load counts as owned")]
    NoBundleList,
    /// A bundle's name is not in the canonical spelling.
    #[error("{found:?} was read as {bundle}")]
    Respelled {
        /// The text in the report.
        found: String,
        /// The bundle that it names.
        bundle: BundleId,
    },
    /// A bundle name is invalid; it was ignored.
    #[error("{found:?} ignored: {reason}")]
    BadBundle {
        /// The text in the report.
        found: String,
        /// What is wrong with it.
        reason: ids::Error,
    },
    /// A bundle has load twice; this load was ignored.
    #[error("{bundle} has load twice; the load of {found:?} is ignored")]
    RepeatedBundle {
        /// The text in the report.
        found: String,
        /// The bundle that it names.
        bundle: BundleId,
    },
    /// A bundle has load, but the broker does not own it; it was ignored.
    #[error("{bundle} has load, but the broker no longer owns it; ignored")]
    NotOwned {
        /// Which one.
        bundle: BundleId,
    },
    /// The broker owns a bundle whose load is unknown.
    #[error("the load of {bundle} is unknown; it cannot be moved")]
    NoData {
        /// Which one.
        bundle: BundleId,
    },
    /// The broker has published the load of only its busiest bundles.
    #[error(
        "it publishes the load of {published} of its {count} bundles, the busiest ones; the \
         others stay where they are"
    )]
    BusiestOnly {
        /// How many bundles it has published.
        published: usize,
        /// How many it has.
        count: u64,
    },
    /// The broker has bundles, but has not published their load.
    #[error("the load of its {count} bundles is unknown; they stay where they are")]
    BundlesUnknown {
        /// How many it has.
        count: u64,
    },
    /// A report with higher priority has the same bundle; it was ignored in this one.
    #[error("{bundle} is also in the report of {broker}, which counts; ignored here")]
    ClaimedBy {
        /// Which one.
        bundle: BundleId,
        /// The broker whose report counts.
        broker: BrokerId,
    },
    /// Another report of the same broker is as new or newer; this one was ignored.
    #[error(
        "another report of this broker counts; this one, {} s older, is ignored",
        age.as_secs_f64()
    )]
    Superseded {
        /// How much older it is than the one that counts.
        age: Duration,
    },
    /// The report is too old; it was ignored with all its bundles.
    #[error(
        "the report is {} s older than the newest one, more than {} s; ignored",
        age.as_secs_f64(),
        max.as_secs_f64()
    )]
    Stale {
        /// How much older it is than the newest of the cluster.
        age: Duration,
        /// The limit that the caller gave.
        max: Duration,
    },
}

impl Issue {
    /// A stable short name, such as `not_owned`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Missing { .. } => "missing",
            Self::NumberAsText { .. } => "number_as_text",
            Self::NotANumber { .. } => "not_a_number",
            Self::Negative { .. } => "negative",
            Self::Summed { .. } => "summed",
            Self::BelowSum { .. } => "below_sum",
            Self::UnknownLimit { .. } => "unknown_limit",
            Self::NoTime => "no_time",
            Self::UnknownField { .. } => "unknown_field",
            Self::MoreUnknownFields { .. } => "more_unknown_fields",
            Self::NoBundleList => "no_bundle_list",
            Self::Respelled { .. } => "respelled",
            Self::BadBundle { .. } => "bad_bundle",
            Self::RepeatedBundle { .. } => "repeated_bundle",
            Self::NotOwned { .. } => "not_owned",
            Self::NoData { .. } => "no_data",
            Self::BusiestOnly { .. } => "busiest_only",
            Self::BundlesUnknown { .. } => "bundles_unknown",
            Self::ClaimedBy { .. } => "claimed_by",
            Self::Superseded { .. } => "superseded",
            Self::Stale { .. } => "stale",
        }
    }

    /// The bundle that it concerns, if any.
    #[must_use]
    pub const fn bundle(&self) -> Option<&BundleId> {
        match self {
            Self::Missing { field }
            | Self::NumberAsText { field }
            | Self::NotANumber { field, .. }
            | Self::Negative { field, .. }
            | Self::Summed { field }
            | Self::BelowSum { field, .. } => field.bundle.as_ref(),
            Self::Respelled { bundle, .. }
            | Self::RepeatedBundle { bundle, .. }
            | Self::NotOwned { bundle }
            | Self::NoData { bundle }
            | Self::ClaimedBy { bundle, .. } => Some(bundle),
            _ => None,
        }
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.bundle {
            Some(bundle) => write!(f, "{} of {bundle}", self.name),
            None => f.write_str(self.name),
        }
    }
}

/// As an object with the broker, the kind, the bundle or null, and the text for people.
impl Serialize for Note {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut note = serializer.serialize_struct("Note", 4)?;
        note.serialize_field("broker", &self.broker)?;
        note.serialize_field("kind", self.what.kind())?;
        note.serialize_field("bundle", &self.what.bundle())?;
        note.serialize_field("text", &self.what.to_string())?;
        note.end()
    }
}

/// Why a value is unusable: if it parses as a number, it is implausibly large.
fn invalid_number_reason(found: &str) -> &'static str {
    if found.parse().is_ok_and(f64::is_finite) {
        "too large"
    } else {
        "not a number"
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.broker, self.what)
    }
}

/// The text, cut after 100 characters, with a mark.
pub(super) fn shorten(text: &str) -> String {
    const CHARACTERS_MAX: usize = 100;
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((cut, _)) => {
            let head = text.get(..cut).unwrap_or_default();
            format!("{head}... ({} bytes)", text.len())
        }
        None => text.to_owned(),
    }
}
