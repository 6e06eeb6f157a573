//! A rejection, together with the brokers that it concerns.

use crate::ids::BundleId;
use crate::state::rules::By;
use crate::state::{Record, Rejection, View};
use crate::table::Destination;
use std::fmt;

/// Why a step was rejected. Its message names the brokers that hold or expect the bundle.
// A `Rejection` cannot carry these names, because released programs construct and match its
// variants.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvalidStep {
    /// The rule that the step violates.
    pub rejection: Rejection,
    /// The bundle's record at the time of the step, or `None` if there was no such bundle.
    pub found: Option<Record>,
}

impl InvalidStep {
    pub(super) fn new(rejection: Rejection, view: &impl View, bundle: &BundleId) -> Self {
        let found = view.row(bundle).map(|row| row.record.clone());
        Self { rejection, found }
    }
}

impl std::error::Error for InvalidStep {}

impl fmt::Display for InvalidStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(record) = &self.found else {
            return write!(f, "{}; there is no such bundle", self.rejection);
        };
        let owner = record.holder().map(|holder| &holder.broker);
        let destination = record.destination().map(Destination::from_name);
        if let Rejection::WrongAuthor { bundle, needed } = &self.rejection
            && let Some(expected) = match needed {
                By::Destination => destination.and_then(Destination::broker),
                By::Source => owner,
                _ => None,
            }
        {
            write!(f, "{bundle} can be changed in this way only by {expected}")?;
        } else if let Rejection::WrongAuthor {
            bundle,
            needed: By::Successor,
        } = &self.rejection
        {
            // The rules allow a state to be repeated only by a broker that has restarted.
            write!(f, "{bundle} is already {}", record.state())?;
        } else {
            self.rejection.fmt(f)?;
        }
        match (record, owner, destination) {
            (_, Some(owner), Some(to)) => write!(f, "; {owner} is transferring it to {to}"),
            (Record::Releasing { .. }, Some(owner), None) => write!(f, "; {owner} is unloading it"),
            (Record::Splitting { .. }, Some(owner), None) => write!(f, "; {owner} is splitting it"),
            (_, Some(owner), None) => write!(f, "; it is owned by {owner}"),
            (_, None, Some(to)) => write!(f, "; it is assigned to {to}"),
            (Record::Deleted, None, None) => f.write_str("; other bundles have replaced it"),
            (_, None, None) => f.write_str("; it has no owner"),
        }
    }
}
