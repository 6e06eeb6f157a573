//! The names in a series of payloads, and their numbers.

use super::error::Error;
use super::numbered::{Names, NumberedChange};
use super::numbers::Numbers;
use crate::ids::{BrokerId, BundleId, KeyRange, Namespace};
use crate::log::stored::StoredName;

/// The names that a series of payloads has introduced, with their numbers.
///
/// Writer and reader fill one each, in step. What the writer has numbered must reach the reader or
/// be [rolled back](Dictionary::roll_back).
#[derive(Clone, Debug, Default)]
pub struct Dictionary {
    pub(super) brokers: Numbers<BrokerId>,
    pub(super) namespaces: Numbers<Namespace>,
    pub(super) bundles: Numbers<BundleId>,
    /// Names that the current payload introduces.
    pub(super) introduced: Vec<StoredName>,
    /// A reused buffer for the changes of an entry.
    pub(super) changes: Vec<NumberedChange>,
    /// The names of the [dictionary before this one](Self::successor).
    earlier: Option<Box<EarlierNames>>,
}

/// The names of an earlier dictionary.
#[derive(Clone, Debug)]
struct EarlierNames {
    brokers: Numbers<BrokerId>,
    namespaces: Numbers<Namespace>,
}

/// A state of a dictionary, by the number of its names, to roll back to.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    pub(super) brokers: usize,
    pub(super) namespaces: usize,
    pub(super) bundles: usize,
}

impl Dictionary {
    /// An empty dictionary for the next segment of the same log. If it learns a name that this one
    /// had, it uses a clone of that name. So a name takes its memory once, and clones compare
    /// without looking at their text.
    pub(in crate::log) fn successor(self) -> Self {
        Self {
            earlier: Some(Box::new(EarlierNames {
                brokers: self.brokers,
                namespaces: self.namespaces,
            })),
            ..Self::default()
        }
    }

    /// The names that changes refer to.
    pub(in crate::log) fn names(&self) -> Names<'_> {
        Names {
            brokers: self.brokers.all(),
            bundles: self.bundles.all(),
        }
    }

    /// The current state, to roll back to.
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark {
            brokers: self.brokers.len(),
            namespaces: self.namespaces.len(),
            bundles: self.bundles.len(),
        }
    }

    /// Forgets the names that were introduced since `mark`.
    pub fn roll_back(&mut self, mark: Mark) {
        self.brokers.truncate(mark.brokers);
        self.namespaces.truncate(mark.namespaces);
        self.bundles.truncate(mark.bundles);
    }

    /// How many names were introduced since the last call of
    /// [`take_introduced`](Self::take_introduced).
    pub(crate) fn introduced_count(&self) -> usize {
        self.introduced.len()
    }

    /// An upper bound for the bytes of the introduced names, without the first `count`.
    pub(crate) fn introduced_bytes_max(&self, count: usize) -> usize {
        let names = self.introduced.iter().skip(count);
        names.map(StoredName::bytes_max).sum()
    }

    /// Takes the names that were introduced since the last call. They are stored with the value
    /// that uses names.
    pub(crate) fn take_introduced(&mut self) -> Vec<StoredName> {
        std::mem::take(&mut self.introduced)
    }

    /// Learns names that were introduced. Each must be new.
    pub(crate) fn take_in(&mut self, introduced: &[StoredName]) -> Result<(), Error> {
        for name in introduced {
            match name {
                StoredName::Broker(name) => {
                    let name = BrokerId::new(name)?;
                    let same = self
                        .earlier
                        .as_ref()
                        .and_then(|names| names.brokers.same(&name));
                    self.brokers.introduce(same.unwrap_or(name))?;
                }
                StoredName::Namespace(name) => {
                    let name = Namespace::new(name)?;
                    let same = self.earlier.as_ref();
                    let same = same.and_then(|names| names.namespaces.same(&name));
                    self.namespaces.introduce(same.unwrap_or(name))?;
                }
                StoredName::Bundle {
                    namespace,
                    lower,
                    upper,
                } => {
                    let namespace = self.namespaces.name(*namespace)?.clone();
                    let range = KeyRange::new(*lower, *upper)?;
                    self.bundles.introduce(BundleId::new(namespace, range))?;
                }
            }
        }
        Ok(())
    }

    #[inline(always)]
    pub(crate) fn broker_number(&mut self, broker: &BrokerId) -> u32 {
        self.brokers
            .known(broker)
            .unwrap_or_else(|| self.introduce_broker(broker))
    }

    #[cold]
    fn introduce_broker(&mut self, broker: &BrokerId) -> u32 {
        self.introduced
            .push(StoredName::Broker(broker.as_str().to_owned()));
        self.brokers.push(broker.clone())
    }

    pub(crate) fn namespace_number(&mut self, namespace: &Namespace) -> u32 {
        self.namespaces.known(namespace).unwrap_or_else(|| {
            self.introduced
                .push(StoredName::Namespace(namespace.as_str().to_owned()));
            self.namespaces.push(namespace.clone())
        })
    }

    #[inline(always)]
    pub(in crate::log) fn bundle_number(&mut self, bundle: &BundleId) -> u32 {
        self.bundles
            .next_known(bundle)
            .unwrap_or_else(|| self.introduce_bundle(bundle))
    }

    #[inline(never)]
    fn introduce_bundle(&mut self, bundle: &BundleId) -> u32 {
        let namespace = self.namespace_number(bundle.namespace());
        let (lower, upper) = (bundle.range().lower(), bundle.range().upper());
        self.introduced.push(StoredName::Bundle {
            namespace,
            lower,
            upper,
        });
        self.bundles.push(bundle.clone())
    }

    pub(crate) fn broker(&self, number: u32) -> Result<BrokerId, Error> {
        self.brokers.name(number).cloned()
    }

    pub(crate) fn namespace(&self, number: u32) -> Result<Namespace, Error> {
        self.namespaces.name(number).cloned()
    }

    pub(in crate::log) fn bundle(&self, number: u32) -> Result<BundleId, Error> {
        self.bundles.name(number).cloned()
    }
}
