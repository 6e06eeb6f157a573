//! What was ignored or repaired in a report.

use crate::ids::{self, BrokerId, BundleId};
use serde::ser::{Serialize, SerializeStruct, Serializer};
use std::fmt;
use std::time::Duration;

/// A value of a report that was ignored or repaired.
#[derive(Clone, Debug, PartialEq)]
pub struct Note {
    /// The broker whose report had the problem.
    pub broker: BrokerId,
    /// What was wrong in the report.
    pub what: Issue,
}

/// A numeric field of a report, and the bundle that it belongs to, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The field's name in the report; `cpu.limit` is the limit within `cpu`.
    pub name: &'static str,
    /// The bundle that the field belongs to; `None` for a field of the whole broker.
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
        /// The field that is missing.
        field: Field,
    },
    /// A number is written as text; it is used anyway.
    #[error("{field} is a number written as text")]
    NumberAsText {
        /// The field whose number is written as text.
        field: Field,
    },
    /// A value is not a number, or is impossibly large; it counts as unknown.
    #[error("{field} is {found}, {}; ignored", invalid_number_reason(found))]
    NotANumber {
        /// The field with the unusable value.
        field: Field,
        /// The unusable value, as text.
        found: String,
    },
    /// A number is negative; it counts as unknown.
    #[error("{field} is {found}, less than 0; ignored")]
    Negative {
        /// The field with the negative value.
        field: Field,
        /// The negative value in the report.
        found: f64,
    },
    /// A total of the broker is unknown; the sum over its bundles is used.
    #[error("{field} is unknown; the sum over the bundles counts")]
    Summed {
        /// The field whose total is unknown.
        field: Field,
    },
    /// A total of the broker is less than the sum over its bundles; the sum is used.
    #[error("{field} is {found}, less than the sum over the bundles, which counts")]
    BelowSum {
        /// The field whose total is too small.
        field: Field,
        /// The total that the report gives.
        found: f64,
    },
    /// A resource has no known limit; it does not count.
    #[error("the limit of {resource} is unknown; {resource} does not count")]
    UnknownLimit {
        /// The resource's name in the report.
        resource: &'static str,
    },
    /// The report has no time; it counts as the oldest.
    #[error("the report has no time; it counts as the oldest")]
    NoTime,
    /// A field is unknown; it was ignored.
    #[error("the field {name:?} is unknown; ignored")]
    UnknownField {
        /// The name of the unknown field.
        name: String,
    },
    /// The report has more unknown fields than are listed individually.
    #[error("{count} more fields are unknown; ignored")]
    MoreUnknownFields {
        /// The number of unknown fields that are not listed individually.
        count: usize,
    },
    /// The list of owned bundles is missing; bundles with load count as owned.
    #[error("the list of owned bundles is missing; every bundle with load counts as owned")]
    NoBundleList,
    /// A bundle's name is not in the canonical spelling.
    #[error("{found:?} was read as {bundle}")]
    Respelled {
        /// The bundle name as the report spells it.
        found: String,
        /// The bundle that the name was read as.
        bundle: BundleId,
    },
    /// A bundle name is invalid; it was ignored.
    #[error("{found:?} ignored: {reason}")]
    BadBundle {
        /// The invalid bundle name in the report.
        found: String,
        /// Why the name is invalid.
        reason: ids::Error,
    },
    /// The report gives a bundle's load twice, and this entry was ignored.
    #[error("{bundle} has load twice; the load of {found:?} is ignored")]
    RepeatedBundle {
        /// The bundle name as the ignored entry spells it.
        found: String,
        /// The bundle whose load is given twice.
        bundle: BundleId,
    },
    /// A bundle has load, but the broker does not own it; it was ignored.
    #[error("{bundle} has load, but the broker no longer owns it; ignored")]
    NotOwned {
        /// The bundle that the broker reports load for, but does not own.
        bundle: BundleId,
    },
    /// The broker owns a bundle whose load is unknown.
    #[error("the load of {bundle} is unknown; it cannot be moved")]
    NoData {
        /// The bundle whose load is unknown.
        bundle: BundleId,
    },
    /// The broker has published the load of only its busiest bundles.
    #[error(
        "it publishes the load of {published} of its {count} bundles, the busiest ones; the \
         others stay where they are"
    )]
    BusiestOnly {
        /// The number of bundles whose load the broker has published.
        published: usize,
        /// The number of bundles that the broker owns.
        count: u64,
    },
    /// The broker has bundles, but has not published their load.
    #[error("the load of its {count} bundles is unknown; they stay where they are")]
    BundlesUnknown {
        /// The number of bundles that the broker owns.
        count: u64,
    },
    /// A bundle in this report was ignored, because a report with higher priority lists it too.
    #[error("{bundle} is also in the report of {broker}, which counts; ignored here")]
    ClaimedBy {
        /// The bundle that both reports list.
        bundle: BundleId,
        /// The broker whose report counts.
        broker: BrokerId,
    },
    /// This report was ignored, because another report of the same broker is as new or newer.
    #[error(
        "another report of this broker counts; this one, {} s older, is ignored",
        age.as_secs_f64()
    )]
    Superseded {
        /// How much older the ignored report is than the one that is used.
        age: Duration,
    },
    /// The report is too old; it was ignored with all its bundles.
    #[error(
        "the report is {} s older than the newest one, more than {} s; ignored",
        age.as_secs_f64(),
        max.as_secs_f64()
    )]
    Stale {
        /// How much older the report is than the newest of the cluster.
        age: Duration,
        /// The maximum age that the caller allowed.
        max: Duration,
    },
}

impl Issue {
    /// Returns a stable short name for the kind of issue, such as `not_owned`.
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

    /// Returns the bundle that the issue concerns, if any.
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

/// Serializes a note as an object with the keys `broker`, `kind`, `bundle` (which may be null) and
/// `text`.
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

/// Returns why a value is unusable: if it parses as a number, it is implausibly large.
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

/// Truncates a text to 100 characters. A truncated text ends with an ellipsis and its original
/// length.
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
