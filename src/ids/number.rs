//! Numbers in the order of the log. Each kind has its own type.

use super::Error;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::str::FromStr;

/// Declares a kind of number: a `u64` with an order and a text form, but without arithmetic.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $what:literal) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(u64);

        impl $name {
            /// Creates the value from a raw `u64`.
            #[must_use]
            pub const fn new(number: u64) -> Self {
                Self(number)
            }

            /// Returns the value as a raw `u64`.
            #[must_use]
            pub const fn get(self) -> u64 {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({})", stringify!($name), self.0)
            }
        }

        impl FromStr for $name {
            type Err = Error;
            fn from_str(text: &str) -> Result<Self, Error> {
                text.parse().map(Self).map_err(|_| Error::Form {
                    what: $what,
                    text: text.to_owned(),
                    expected: "a whole number from 0 to 18446744073709551615",
                })
            }
        }
    };
}

number! {
    /// The position of an entry in the total order of the log.
    ///
    /// Positions strictly increase and are never reused. On some engines there are gaps.
    /// [`Position::ZERO`] means "before the first". The version of a bundle is the position of the
    /// last accepted entry that changed it, or 0 if the bundle is absent.
    Position, "position"
}

number! {
    /// The token of a broker's session. It increases with each registration, so it also orders the
    /// incarnations of a broker.
    SessionToken, "session token"
}

number! {
    /// The term of a leader. It increases with each election.
    Epoch, "epoch"
}

number! {
    /// The fencing token of an owner: the position of the entry that chose it.
    ///
    /// The fences of a key's successive owners increase, also across splits and merges. Storage is
    /// safe from stale owners if it follows the whole rule:
    ///
    /// 1. An owner *claims* the key range of its bundle with the fence, before it reads anything.
    ///    The claim fails if a higher fence has claimed any of these keys.
    /// 2. Each write is checked against the newest claim of its key, *atomically* with the write.
    /// 3. The children of a split and a merged bundle have new fences, and claim like any owner.
    ///
    /// Remembering the highest fence that wrote each key, or one fence for each bundle, is not
    /// enough. [`RangeFences`](super::RangeFences) implements the rule; see
    /// [Protecting your data](crate::guide::fencing).
    Fence, "fence"
}

impl Position {
    /// The position before the first entry.
    pub const ZERO: Self = Self(0);

    /// The next position on an engine without gaps, and the smallest later position on any engine.
    ///
    /// # Panics
    ///
    /// Panics if the position is `u64::MAX`.
    #[must_use]
    pub const fn next(self) -> Self {
        assert!(self.0 < u64::MAX, "position overflow");
        Self(self.0 + 1)
    }

    /// The previous position, saturating at [`Position::ZERO`].
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl Fence {
    /// The fencing token of the owner that the entry at `position` chooses.
    #[must_use]
    pub const fn at(position: Position) -> Self {
        Self(position.0)
    }
}

/// Converts a fence for an SQL `bigint`, saturating at [`i64::MAX`]. No engine issues a higher
/// fence.
impl From<Fence> for i64 {
    fn from(fence: Fence) -> Self {
        Self::try_from(fence.0).unwrap_or(Self::MAX)
    }
}

impl SessionToken {
    /// The token of the registration at `position` in the log.
    #[must_use]
    pub const fn at(position: Position) -> Self {
        Self(position.0)
    }
}

impl Epoch {
    /// The epoch of the election at `position` in the log.
    #[must_use]
    pub const fn at(position: Position) -> Self {
        Self(position.0)
    }
}

/// Identifies an entry, so that a retried append is deduplicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryId {
    /// The session of the author.
    pub session: SessionToken,
    /// The entry's sequence number, which increases with each entry of the session.
    pub counter: u64,
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.session, self.counter)
    }
}

/// The id of a log's history. Positions are valid only within one history.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LogId(u128);

impl LogId {
    /// Creates a log ID from a raw number. Use 128 random bits to make it unique.
    #[must_use]
    pub const fn new(id: u128) -> Self {
        Self(id)
    }

    /// A random id, different from that of every other log.
    #[must_use]
    pub fn random() -> Self {
        // The operating system seeds the hashers of the standard library. That is enough for an id
        // that must be unique but not secret.
        let half = || u128::from(RandomState::new().hash_one(0));
        Self(half() << 64 | half())
    }

    /// Returns the ID as a raw `u128`.
    #[must_use]
    pub const fn get(self) -> u128 {
        self.0
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogId({:032x})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_print_and_parse() {
        assert_eq!("7".parse::<Position>().unwrap(), Position::new(7));
        assert_eq!(Position::new(7).to_string(), "7");
        assert!("-1".parse::<Epoch>().is_err());
        assert_eq!(format!("{:05}", Fence::new(42)), "00042");
    }

    #[test]
    fn fence_converts_to_a_bigint_that_is_never_negative() {
        assert_eq!(i64::from(Fence::new(1 << 53)), 1 << 53);
        assert_eq!(i64::from(Fence::new(u64::MAX)), i64::MAX);
    }

    #[test]
    fn previous_position_saturates_at_zero() {
        assert_eq!(Position::ZERO.previous(), Position::ZERO);
        assert_eq!(Position::ZERO.next().previous(), Position::ZERO);
    }
}
