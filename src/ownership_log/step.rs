//! One transition, as a caller requests it.

use super::NextState;
use crate::ids::{BrokerId, BundleId, Position};

/// A transition of one bundle on behalf of a broker, for
/// [`append_step`](super::OwnershipLog::append_step) and
/// [`append_batch`](super::OwnershipLog::append_batch).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a step does nothing until it is appended"]
pub struct Step<'a> {
    pub(super) author: &'a BrokerId,
    pub(super) bundle: &'a BundleId,
    pub(super) next: NextState<'a>,
    pub(super) based_on: Option<Position>,
}

impl<'a> Step<'a> {
    /// Creates a step that applies to whatever row the bundle has when the step is appended.
    pub const fn new(author: &'a BrokerId, bundle: &'a BundleId, next: NextState<'a>) -> Self {
        Self {
            author,
            bundle,
            next,
            based_on: None,
        }
    }

    /// Makes the step a compare-and-set: it is rejected as
    /// [`StaleVersion`](crate::state::Rejection::StaleVersion) unless the bundle's row still has this
    /// [version](crate::state::Row::version). Versions survive compaction and reopening.
    pub const fn based_on(mut self, version: Position) -> Self {
        self.based_on = Some(version);
        self
    }
}
