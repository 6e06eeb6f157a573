//! The part of a table that the rules need in order to validate an entry.

use super::record::Row;
use crate::ids::{BrokerId, BundleId, Epoch, Namespace, Position, SessionToken};

/// The maximum number of covering bundles that a rejection lists.
pub const COVERING_MAX: usize = 8;

/// The state of the table before an entry is applied.
pub trait View {
    /// The row of a bundle, or `None` if it does not exist.
    fn row(&self, bundle: &BundleId) -> Option<&Row>;
    /// Not called by the library; kept for implementations of earlier releases.
    #[doc(hidden)]
    fn row_of_change(&self, _index: usize, bundle: &BundleId) -> Option<&Row> {
        self.row(bundle)
    }
    /// The phase of a namespace, or `None` if it does not exist.
    fn namespace(&self, namespace: &Namespace) -> Option<Phase>;
    /// Returns the bundles whose keys overlap those of `bundle`, in key order, and at most
    /// [`COVERING_MAX`] of them. `Deleted` bundles hold no keys.
    fn covering(&self, bundle: &BundleId) -> Vec<BundleId>;
    /// Returns all rows of a namespace, including those of `Deleted` bundles. A table returns them
    /// in key order.
    fn rows_of<'a>(
        &'a self,
        namespace: &Namespace,
    ) -> Box<dyn Iterator<Item = (&'a BundleId, &'a Row)> + 'a>;
    /// The newest session in which a broker has written an entry.
    fn session_of(&self, broker: &BrokerId) -> Option<SessionToken>;
    /// The newest epoch in which a leader has written an entry.
    fn epoch(&self) -> Epoch;
    /// Returns the position of the last accepted entry that removed a row.
    fn floor(&self) -> Position;
    /// The current protocol version.
    fn rules_version(&self) -> u32;
}

/// The lifecycle phase of a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    /// The namespace's bundles can be assigned, moved and split.
    Live,
    /// The namespace is marked for deletion, so its bundles can only be released.
    BeingDeleted,
}
