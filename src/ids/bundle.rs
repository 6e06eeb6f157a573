//! The names of bundles.

use super::{Cuts, Error, KeyRange, Namespace};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The name of a bundle, the unit that brokers own: `tenant/namespace/0xLLLLLLLL_0xUUUUUUUU`. Cheap
/// to clone.
///
/// The namespace is part of the name, so bundles of different namespaces can have the same range.
///
/// # Examples
///
/// ```
/// use deedbook::ids::BundleId;
///
/// let bundle: BundleId = "acme/orders/0x00000000_0x80000000".parse()?;
/// assert!(bundle.range().contains(0x7fff_ffff));
/// assert!(!bundle.range().contains(0x8000_0000));
/// // There is only one valid form, so a bundle cannot have two names.
/// assert!("acme/orders/0x0_0x80000000".parse::<BundleId>().is_err());
/// # Ok::<(), deedbook::ids::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
#[doc(alias("ServiceUnit", "NamespaceBundle", "shard"))]
pub struct BundleId {
    namespace: Namespace,
    range: KeyRange,
}

impl BundleId {
    /// Creates the id of the bundle with this range in a namespace.
    #[must_use]
    pub const fn new(namespace: Namespace, range: KeyRange) -> Self {
        Self { namespace, range }
    }

    /// Returns the namespace that the bundle belongs to.
    #[must_use]
    pub const fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Returns the range of keys that the bundle covers.
    #[must_use]
    pub const fn range(&self) -> KeyRange {
        self.range
    }

    /// Whether the two bundles share a key.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.namespace == other.namespace && self.range.overlaps(other.range)
    }

    /// Returns the union of both bundles, or `None` unless `right` starts where this one ends.
    #[must_use]
    pub fn merged_with(&self, right: &Self) -> Option<Self> {
        let are_adjacent =
            self.namespace == right.namespace && self.range.upper() == right.range.lower();
        let range = KeyRange::new(self.range.lower(), right.range.upper()).ok()?;
        are_adjacent.then(|| Self::new(self.namespace.clone(), range))
    }

    /// The bundles into which `cuts` divide this one, in order.
    pub fn children<'a>(&'a self, cuts: &'a Cuts) -> impl Iterator<Item = BundleId> + 'a {
        cuts.parts(self.range).map(|range| Self {
            namespace: self.namespace.clone(),
            range,
        })
    }
}

/// The parts of a [`BundleId`], to look it up in a shared map without cloning its namespace.
#[derive(Hash)]
pub(crate) struct BundleRef<'a>(pub(crate) &'a Namespace, pub(crate) KeyRange);

impl papaya::Equivalent<BundleId> for BundleRef<'_> {
    #[inline]
    fn equivalent(&self, bundle: &BundleId) -> bool {
        self.1 == bundle.range && *self.0 == bundle.namespace
    }
}

impl fmt::Display for BundleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.range)
    }
}

impl fmt::Debug for BundleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for BundleId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parts = text.rsplit_once('/');
        let parts = parts.filter(|(namespace, _)| namespace.contains('/'));
        let (namespace, range) = parts.ok_or_else(|| Error::Form {
            what: "bundle",
            text: text.to_owned(),
            expected: "tenant/namespace/0xLLLLLLLL_0xUUUUUUUU",
        })?;
        Ok(Self {
            namespace: namespace.parse()?,
            range: range.parse()?,
        })
    }
}

string_conversions!(BundleId);
