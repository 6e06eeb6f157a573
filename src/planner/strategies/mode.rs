//! Whether a strategy decides exactly like Apache Pulsar, or applies safety rules.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Whether a strategy decides exactly like Apache Pulsar, or applies safety rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Moves a bundle only if that makes the cluster more even, and stops once it is even. Each
    /// strategy documents its rules.
    #[default]
    Safe,
    /// Decides exactly like Apache Pulsar, single-precision percentages included.
    Reference,
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Safe => "safe",
            Self::Reference => "reference",
        })
    }
}
