//! Ranges of keys.

use super::Error;
use std::fmt;
use std::str::FromStr;

/// A range of keys. The lower bound is inclusive. The upper bound is exclusive, except for
/// `0xffffffff`, which is inclusive.
///
/// Its text form is `0xLLLLLLLL_0xUUUUUUUU`, with eight lower-case digits each. No other form is
/// accepted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyRange {
    pub(super) lower: u32,
    pub(super) upper: u32,
}

impl KeyRange {
    /// The whole key space.
    pub const FULL: Self = Self {
        lower: 0,
        upper: u32::MAX,
    };

    /// Creates a range with these bounds.
    ///
    /// # Errors
    ///
    /// [`Error::EmptyRange`] unless `lower < upper`.
    pub const fn new(lower: u32, upper: u32) -> Result<Self, Error> {
        if lower < upper {
            Ok(Self { lower, upper })
        } else {
            Err(Error::EmptyRange { lower, upper })
        }
    }

    /// The first key of the range.
    #[must_use]
    pub const fn lower(self) -> u32 {
        self.lower
    }

    /// The first key after the range, or `0xffffffff`, which is inclusive. See
    /// [`last`](Self::last).
    #[must_use]
    pub const fn upper(self) -> u32 {
        self.upper
    }

    /// The last key of the range. Use it for inclusive queries, such as SQL's `BETWEEN`.
    #[must_use]
    pub const fn last(self) -> u32 {
        if self.upper == u32::MAX {
            u32::MAX
        } else {
            self.upper - 1
        }
    }

    /// Whether the key belongs to the range.
    #[must_use]
    pub const fn contains(self, key: u32) -> bool {
        self.lower <= key && (key < self.upper || self.upper == u32::MAX)
    }

    /// The number of keys in the range, from 1 to 2^32.
    #[must_use]
    pub const fn width(self) -> u64 {
        let last_is_inside = if self.upper == u32::MAX { 1 } else { 0 };
        (self.upper - self.lower) as u64 + last_is_inside
    }

    /// Whether the two ranges share a key.
    #[must_use]
    pub const fn overlaps(self, other: Self) -> bool {
        self.lower < other.upper && other.lower < self.upper
    }

    /// Whether a cut at `key` leaves keys on both sides.
    #[must_use]
    pub const fn can_be_cut_at(self, key: u32) -> bool {
        self.lower < key && key < self.upper
    }

    /// The midpoint, which divides the range into halves of equal width. `None` if the range is too
    /// narrow.
    #[must_use]
    pub const fn middle(self) -> Option<u32> {
        let middle = self.lower + (self.upper - self.lower) / 2;
        if self.can_be_cut_at(middle) {
            Some(middle)
        } else {
            None
        }
    }
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#010x}_{:#010x}", self.lower, self.upper)
    }
}

impl fmt::Debug for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for KeyRange {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let invalid = || Error::Form {
            what: "key range",
            text: text.to_owned(),
            expected: "0xLLLLLLLL_0xUUUUUUUU with eight lower-case digits each",
        };
        let (lower, upper) = text.split_once('_').ok_or_else(invalid)?;
        let lower = parse_bound(lower).ok_or_else(invalid)?;
        let upper = parse_bound(upper).ok_or_else(invalid)?;
        Self::new(lower, upper)
    }
}

/// Parses `0x` and exactly eight lower-case digits.
fn parse_bound(text: &str) -> Option<u32> {
    let digits = text.strip_prefix("0x")?;
    let is_canonical = digits.len() == 8
        && digits
            .bytes()
            .all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    if is_canonical {
        u32::from_str_radix(digits, 16).ok()
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(lower: u32, upper: u32) -> KeyRange {
        KeyRange::new(lower, upper).unwrap()
    }

    #[test]
    fn range_has_one_text_form() {
        assert_eq!(
            "0x0000000a_0xffffffff".parse::<KeyRange>().unwrap(),
            range(10, u32::MAX)
        );
        for bad in [
            "0x0000000A_0xffffffff",
            "0xa_0xffffffff",
            "0000000a_ffffffff",
            "0x0000000a-0xffffffff",
            "0x+000000a_0xffffffff",
            "0x0000000a_0x0000000a",
            "0x0000000b_0x0000000a",
        ] {
            assert!(bad.parse::<KeyRange>().is_err(), "{bad}");
        }
    }

    #[test]
    fn last_range_contains_the_maximum_key() {
        assert!(range(5, u32::MAX).contains(u32::MAX));
        assert!(!range(5, u32::MAX - 1).contains(u32::MAX - 1));
        assert!(!range(0, 5).overlaps(range(5, 9)));
        assert!(range(0, 6).overlaps(range(5, 9)));
    }
}
