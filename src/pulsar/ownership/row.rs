//! A bundle in an audit.

use super::event::Observed;

/// A bundle as the last accepted event left it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRow {
    /// The content of the bundle's last accepted event.
    pub observed: Observed,
    /// The number that the caller gave the event, such as the line of a file.
    pub number: u64,
}
