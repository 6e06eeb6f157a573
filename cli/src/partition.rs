//! Fixed partitions by their numbers, as in `shop/orders~fixed/7`.

use crate::Error;
use deedbook::Partitions;
use deedbook::ids::{BundleId, Error as NameError, Namespace};
use std::fmt;
use std::str::FromStr;

/// The end of the name of a namespace of [`Partitions`].
const SUFFIX: &str = "~fixed";

/// A partition that a user has named by its number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionNumber {
    pub(crate) namespace: Namespace,
    /// The number of the partition. No namespace has over 65,536 partitions, so a larger number in
    /// a name is read as a key instead.
    number: u16,
}

impl PartitionNumber {
    /// Parses `NAMESPACE~fixed/NUMBER`. Returns `None` for any other name.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (namespace, number) = text.trim().rsplit_once('/')?;
        let namespace = namespace.parse().ok()?;
        base_name(&namespace)?;
        let number = number.parse().ok()?;
        Some(Self { namespace, number })
    }

    /// Returns whether `text` lists several partitions, as in `shop/orders~fixed/7,8`. A range such as
    /// `3-5` does not count, because topics often have such names.
    pub(crate) fn is_list(text: &str) -> bool {
        text.split_once(',')
            .is_some_and(|(first, _)| Self::parse(first).is_some())
    }

    /// Returns the bundle of this partition. `known` must include a bundle of its namespace.
    ///
    /// # Errors
    ///
    /// [`Error::NoPartition`] if the number is too large, or `known` shows no partitions.
    pub(crate) fn bundle<'a>(
        &self,
        known: impl IntoIterator<Item = &'a BundleId>,
    ) -> Result<BundleId, Error> {
        let namespace = &self.namespace;
        let refuse = |reason| Error::NoPartition {
            name: self.to_string(),
            reason,
        };
        let in_namespace = known.into_iter().filter(|it| it.namespace() == namespace);
        let partitions = partitions_of(&Vec::from_iter(in_namespace)).ok_or_else(|| {
            refuse(format!(
                "the log or the load reports show no partitions of {namespace}"
            ))
        })?;
        partitions.bundle(self.number.into()).ok_or_else(|| {
            let last = partitions.count() - 1;
            refuse(format!("the partitions are numbered from 0 to {last}"))
        })
    }
}

impl fmt::Display for PartitionNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.number)
    }
}

/// An argument that names one bundle, by its range or by its partition number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BundleName {
    Range(BundleId),
    Partition(PartitionNumber),
}

impl FromStr for BundleName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        match PartitionNumber::parse(text) {
            Some(partition) => Ok(Self::Partition(partition)),
            None => text.parse().map(Self::Range),
        }
    }
}

/// Returns the partitions that these bundles of one namespace belong to, or `None` if they are
/// ordinary bundles.
///
/// The count follows from their ranges. Counting the bundles would not do, because load reports and
/// a namespace that is being deleted lack some.
pub(crate) fn partitions_of(bundles: &[&BundleId]) -> Option<Partitions> {
    let first = bundles.first()?;
    let name = base_name(first.namespace())?;
    // Boundaries are rounded, so this can be off by one.
    let estimate = u32::try_from((1 << 32) / first.range().width()).ok()?;
    (estimate - 1..=estimate + 1)
        .filter_map(|count| Partitions::new(name, count).ok())
        .find(|partitions| bundles.iter().all(|it| partitions.index(it).is_some()))
}

/// Returns the name that was given to [`Partitions::new`]. A job's partition has none: it is a
/// whole namespace, whose name already contains its number.
fn base_name(namespace: &Namespace) -> Option<&str> {
    let name = namespace.as_str().strip_suffix(SUFFIX)?;
    namespace.job().is_none().then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_count_is_found_from_a_few_of_its_partitions() {
        for count in 1..=65_536 {
            let partitions = Partitions::new("t/n", count).unwrap();
            let known = [count - 1, count / 2].map(|index| partitions.bundle(index).unwrap());
            assert_eq!(partitions_of(&known.each_ref()), Some(partitions));
        }
    }

    #[test]
    fn keys_topics_and_other_namespaces_are_not_partition_numbers() {
        for text in [
            "t/n/7",
            "t/n~fixed/0x7",
            "t/n~fixed/65536",
            "t/n~job-7~fixed/7",
            "persistent://t/n~fixed/7",
        ] {
            assert_eq!(PartitionNumber::parse(text), None, "{text}");
        }
    }
}
