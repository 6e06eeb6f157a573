//! The rules by which Apache Pulsar's brokers accept or drop ownership records, as data.
//!
//! A [`PulsarRecord`] names up to two brokers in any state and counts its own versions.
//! [`Rules::judge`] decides one record at a time. The rules by which this library validates its own
//! log are in [`state::rules`](crate::state::rules). Pure: no I/O, no clock.

// Pulsar's records have no author or session, and its log does not show how a namespace was
// created. Its conflict rules have also changed over time. Translating each record into a native
// entry would mean restating every rule set in terms that it was not written in, and the result
// could not be compared with recordings of Pulsar.
//
// So the records have their own type, and each of Pulsar's rule sets is a table of transitions. An
// import writes ordinary entries that lead to the same final state.
//
// This leaves two resolvers to maintain. The rule set `native` is also more lenient than a deedbook
// broker, because it has to assume that each record came from the right session.

mod record;
mod tables;
mod verdict;

pub use record::{PulsarRecord, state_named};
pub use tables::{
    PIP_192, PIP_192_FIRST_DRAFT, PIP_192_SECOND_DRAFT, PULSAR_METADATA_STORE, PULSAR_SYSTEM_TOPIC,
    Rules, Term, Transition, Versions,
};
pub use verdict::{BrokerTerms, Violation};

#[deprecated(note = "renamed to `Transition`")]
#[doc(hidden)]
pub use tables::Transition as Allowed;
#[deprecated(note = "renamed to `BrokerTerms`")]
#[doc(hidden)]
pub use verdict::BrokerTerms as Brokers;
#[deprecated(note = "renamed to `Violation`")]
#[doc(hidden)]
pub use verdict::Violation as Refusal;

#[cfg(test)]
mod tests;
