//! Why an event is dropped.

use crate::pulsar::rules::Violation;
use crate::state::{Rejection, State};

/// Why an event is dropped.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Dropped {
    /// The event breaks the rules of Apache Pulsar, or has a wrong version under any rule set.
    #[error(transparent)]
    Refused(#[from] Violation),
    /// deedbook's own rules reject the event.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The record has no equivalent under deedbook's own rules.
    #[error(transparent)]
    NotNative(#[from] NotNative),
}

/// Why a Pulsar record has no equivalent under deedbook's own rules.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum NotNative {
    /// The state needs a broker, and the record names none or one with an invalid name.
    #[error("{state} needs {role}")]
    NobodyNamed {
        /// The state of the record that lacks a broker.
        state: State,
        /// The role of the missing broker, as text for the error message.
        role: &'static str,
    },
    /// A split does not name its children.
    #[error("Splitting must name children that partition the bundle")]
    NoChildren,
    /// A bundle is released to the broker that owns it.
    #[error("Releasing must name a destination other than its source")]
    ToItself,
}

impl Dropped {
    /// Returns a stable short name for the reason, for counters and reports.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Refused(violation) => violation.name(),
            Self::Rejected(rejection) => rejection.name(),
            Self::NotNative(NotNative::NobodyNamed { .. }) => "nobody_named",
            Self::NotNative(NotNative::NoChildren) => "no_children",
            Self::NotNative(NotNative::ToItself) => "to_itself",
        }
    }
}
