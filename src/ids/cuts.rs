//! The boundaries between the parts of a key range.

use super::{Error, KeyRange};
use std::sync::Arc;

/// The maximum number of parts that [`Cuts::even`] computes. Their boundaries take 64 MiB.
///
/// A larger count is lowered rather than refused, because `None` would create a namespace with one
/// bundle. The bound is far above what a log accepts, because programs also cut ranges for other
/// uses.
const EVEN_PARTS_MAX: u32 = 1 << 24;

/// The boundaries that divide a range into two or more parts. There is at least one, and they
/// strictly increase.
///
/// The key at a boundary belongs to the part above it. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Cuts(Arc<Box<[u32]>>);

impl Cuts {
    /// Creates cuts from a list of boundaries, which it validates.
    ///
    /// # Errors
    ///
    /// [`Error::Cuts`] if there are none, or they do not strictly increase.
    pub fn new(cuts: impl Into<Box<[u32]>>) -> Result<Self, Error> {
        let cuts = cuts.into();
        let is_increasing = cuts.iter().zip(cuts.iter().skip(1)).all(|(a, b)| a < b);
        if cuts.is_empty() || !is_increasing {
            return Err(Error::Cuts {
                cuts: cuts.to_vec(),
            });
        }
        Ok(Self(Arc::new(cuts)))
    }

    /// Returns the boundaries of a namespace with `count` bundles of equal width, in the form that
    /// `ensure_namespace` takes. A count below 2 gives `None`, which stands for a single bundle.
    /// Commands refuse to create a namespace with more than 65,536 bundles.
    #[must_use]
    pub fn bundles(count: u32) -> Option<Self> {
        Self::even(KeyRange::FULL, count)
    }

    /// Returns the boundaries that divide `range` into `parts` of equal width, up to rounding.
    /// Returns `None` if there are fewer than two parts, or the range is too narrow.
    ///
    /// A count above 16,777,216 is lowered to that number, so that a wrong count cannot exhaust
    /// the memory. Commands refuse more than 65,536 parts.
    #[must_use]
    pub fn even(range: KeyRange, parts: u32) -> Option<Self> {
        let width = range.width();
        if parts < 2 || u64::from(parts) > width {
            return None;
        }
        let parts = parts.min(EVEN_PARTS_MAX);
        let cut = |i: u64| range.lower + u32::try_from(width * i / u64::from(parts)).unwrap_or(0);
        let cuts = Self::new((1..u64::from(parts)).map(cut).collect::<Vec<_>>()).ok()?;
        // The key 0xffffffff cannot be a part of its own, because as an upper bound it is
        // inclusive.
        cuts.divide(range).then_some(cuts)
    }

    /// Returns the boundaries, in increasing order.
    #[must_use]
    pub fn as_slice(&self) -> &[u32] {
        &self.0
    }

    /// Returns the number of parts that the cuts produce, which is one more than the number of
    /// boundaries.
    #[must_use]
    pub fn part_count(&self) -> usize {
        self.0.len() + 1
    }

    /// Whether all boundaries lie inside `range`, so that they partition it.
    #[must_use]
    pub fn divide(&self, range: KeyRange) -> bool {
        // The boundaries increase, so it is enough to check the first and the last one.
        let inside = |cut: Option<&u32>| cut.is_some_and(|&cut| range.can_be_cut_at(cut));
        inside(self.0.first()) && inside(self.0.last())
    }

    /// The parts of `range`, in order. The cuts must [divide](Self::divide) it.
    pub fn parts(&self, range: KeyRange) -> impl Iterator<Item = KeyRange> + '_ {
        let lowers = std::iter::once(range.lower).chain(self.0.iter().copied());
        let uppers = self.0.iter().copied().chain(std::iter::once(range.upper));
        lowers
            .zip(uppers)
            .map(|(lower, upper)| KeyRange { lower, upper })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(lower: u32, upper: u32) -> KeyRange {
        KeyRange::new(lower, upper).unwrap()
    }

    #[test]
    fn even_cuts_partition_the_range() {
        let whole = range(0, 8);
        let cuts = Cuts::new(vec![2, 5]).unwrap();
        assert!(cuts.divide(whole));
        assert_eq!(
            cuts.parts(whole).collect::<Vec<_>>(),
            [range(0, 2), range(2, 5), range(5, 8)]
        );
        assert!(!Cuts::new(vec![0, 5]).unwrap().divide(whole));
        assert!(!Cuts::new(vec![2, 8]).unwrap().divide(whole));
        for bad in [vec![], vec![3, 3], vec![3, 2]] {
            assert!(Cuts::new(bad).is_err());
        }
    }

    #[test]
    fn narrowest_range_cannot_be_cut() {
        assert_eq!(range(7, 8).middle(), None);
        assert_eq!(Cuts::even(range(7, 8), 2), None);
        assert_eq!(Cuts::even(range(u32::MAX - 1, u32::MAX), 2), None);
        assert_eq!(range(7, 9).middle(), Some(8));
        assert_eq!(
            Cuts::even(KeyRange::FULL, 4).unwrap().as_slice(),
            [0x4000_0000, 0x8000_0000, 0xc000_0000]
        );
    }
}
