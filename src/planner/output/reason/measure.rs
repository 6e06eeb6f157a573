//! Amounts of traffic to move, and counts of rounds over a threshold.

use crate::planner::Traffic;
use serde::{Serialize, Serializer};
use std::fmt;

/// The measure of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Measure {
    /// Messages per second, in and out together.
    Messages,
    /// Bytes per second, in and out together.
    Bytes,
}

impl Measure {
    /// Returns the amount of some traffic, per second.
    #[must_use]
    pub fn of(self, traffic: &Traffic) -> f64 {
        match self {
            Self::Messages => traffic.messages(),
            Self::Bytes => traffic.bytes(),
        }
    }

    pub(in crate::planner) const fn unit(self) -> &'static str {
        match self {
            Self::Messages => "msg/s",
            Self::Bytes => "B/s",
        }
    }
}

/// Serializes as its text.
impl Serialize for Measure {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Messages => "messages",
            Self::Bytes => "bytes",
        })
    }
}

/// How many rounds in a row reached a threshold, and how many are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Hits {
    /// The rounds so far, including this one.
    pub count: u32,
    /// The rounds after which bundles move.
    pub needed: u32,
}

impl Hits {
    /// Whether there were enough rounds.
    #[must_use]
    #[doc(alias = "is_reached")]
    pub const fn suffice(self) -> bool {
        self.count >= self.needed
    }
}

impl fmt::Display for Hits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.count, self.needed)
    }
}

/// The traffic that should move, and the least amount worth a move.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Wanted {
    /// The unit of both numbers.
    pub measure: Measure,
    /// How much should move, per second. Negative if the hotter broker has less traffic.
    pub amount: f64,
    /// The amount must exceed this, per second.
    pub minimum: f64,
}

impl Wanted {
    /// Whether the amount is worth a move.
    #[must_use]
    pub fn is_enough(self) -> bool {
        self.amount > self.minimum
    }
}

impl fmt::Display for Wanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let relation = if self.amount > self.minimum {
            "above"
        } else if self.amount < self.minimum {
            "below"
        } else {
            "not above"
        };
        let Self {
            measure,
            amount,
            minimum,
        } = self;
        let unit = measure.unit();
        write!(
            f,
            "wanted {amount:.1} {unit}, {relation} the minimum of {minimum}"
        )
    }
}
