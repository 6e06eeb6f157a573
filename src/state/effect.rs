//! The effects of accepted entries.

use super::record::Row;
use super::rejection::Rejection;
use crate::ids::{BundleId, Epoch, Namespace};

/// The effect of an accepted entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The changed rows: each bundle with its new row, or `None` if the row is removed.
    pub rows: Vec<(BundleId, Option<Row>)>,
    /// The change to the table's metadata, if any.
    pub fact: Option<Fact>,
}

/// A change to the table's metadata, as opposed to its rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A namespace was created.
    NamespaceCreated(Namespace),
    /// A namespace was marked for deletion.
    NamespaceMarked(Namespace),
    /// A namespace was removed.
    NamespaceEnded(Namespace),
    /// A new leader started.
    LeaderStarted(Epoch),
    /// The protocol version was raised.
    RulesRaised(u32),
}

/// The effect of an accepted entry, or why it was rejected.
pub type Verdict = Result<Accepted, Rejection>;
