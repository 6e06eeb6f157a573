//! Why an event is dropped.

use crate::pulsar::rules::Violation;
use crate::state::{Rejection, State};

/// Why an event is dropped.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Dropped {
    /// It breaks the rules of Apache Pulsar; or its version is wrong, under any rules.
    #[error(transparent)]
    Refused(#[from] Violation),
    /// The native rules reject it.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The record has no equivalent under the native rules.
    #[error(transparent)]
    NotNative(#[from] NotNative),
}

/// Why a record has no equivalent under the native rules.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum NotNative {
    /// The state needs a broker, and the record names none or one with an invalid name.
    #[error("{state} needs {role}")]
    NobodyNamed {
        /// The state.
        state: State,
        /// Which broker is missing.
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
    /// A stable short name, for counters and reports.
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
