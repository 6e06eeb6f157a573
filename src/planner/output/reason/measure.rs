//! Amounts of traffic to move, and counts of rounds over a threshold.

use crate::planner::Traffic;
use serde::{Serialize, Serializer};
use std::fmt;

/// Whether traffic is counted in messages or in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Measure {
    /// Messages per second, in and out together.
    Messages,
    /// Bytes per second, in and out together.
    Bytes,
}

impl Measure {
    /// Returns the messages or the bytes per second of `traffic`, in and out together.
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

/// Serializes as the string `messages` or `bytes`.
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
    /// The number of consecutive rounds that reached the threshold, including the current round.
    pub count: u32,
    /// The number of consecutive rounds that must reach the threshold before bundles move.
    pub needed: u32,
}

impl Hits {
    /// Whether `count` has reached the number of rounds needed.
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
    /// Whether `amount` and `minimum` count messages or bytes.
    pub measure: Measure,
    /// The traffic that should move, in messages or bytes per second. Negative if the hotter broker
    /// has less traffic.
    pub amount: f64,
    /// The traffic that `amount` must exceed to be worth a move, in messages or bytes per second.
    pub minimum: f64,
}

impl Wanted {
    /// Whether the amount exceeds the minimum, and so is worth a move.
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
