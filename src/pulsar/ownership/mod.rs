//! Ownership logs of Apache Pulsar: read, replayed under a choice of rules, and written.
//!
//! - [`read`] reads an [`Event`] from any self-describing format.
//! - An [`Audit`] replays events under a [`RuleSet`] and reports the dropped events and the owners.
//! - An [`Import`] turns an audit into the first entries of a new log.
//! - An [`Exporter`] writes a log of this library as events.

mod audit;
mod coverage;
mod dropped;
mod event;
mod export;
mod import;
mod native;
mod row;
mod rule_set;

pub use audit::Audit;
pub use coverage::{Coverage, Overlap};
pub use dropped::{Dropped, NotNative};
pub use event::{Event, EventError, Note, Observed, ReadError, read};
pub use export::Exporter;
pub use import::{Import, ImportError};
pub use row::AuditRow;
pub use rule_set::{RuleSet, UnknownRuleSet};

#[deprecated(note = "renamed to `Import`")]
#[doc(hidden)]
pub use import::Import as Founding;
#[deprecated(note = "renamed to `ImportError`")]
#[doc(hidden)]
pub use import::ImportError as FoundingError;
#[deprecated(note = "renamed to `AuditRow`")]
#[doc(hidden)]
pub use row::AuditRow as Held;

#[cfg(test)]
mod tests;
