//! The names in a series of payloads, and their numbers.

use super::error::Error;
use super::interned::{InternedChange, Names};
use super::interner::Interner;
use crate::ids::{BrokerId, BundleId, KeyRange, Namespace};
use crate::log::stored::StoredName;

/// Maps the names of brokers, namespaces and bundles to numbers, so that a series of payloads
/// stores each name only once.
///
/// The writer and the reader each build their own dictionary from the same payloads. So every
/// payload that the writer encodes must reach the reader, or be [rolled
/// back](Dictionary::roll_back).
#[derive(Clone, Debug, Default)]
pub struct Dictionary {
    pub(super) brokers: Interner<BrokerId>,
    pub(super) namespaces: Interner<Namespace>,
    pub(super) bundles: Interner<BundleId>,
    /// Names that the current payload introduces.
    pub(super) introduced: Vec<StoredName>,
    /// A reused buffer for the changes of an entry.
    pub(super) changes: Vec<InternedChange>,
    /// The names of the [dictionary before this one](Self::successor).
    predecessor: Option<Box<PredecessorNames>>,
}

/// The names of the previous segment's dictionary, kept so that their allocations can be shared.
#[derive(Clone, Debug)]
struct PredecessorNames {
    brokers: Interner<BrokerId>,
    namespaces: Interner<Namespace>,
}

/// A checkpoint of a [`Dictionary`] to roll back to: how many names of each kind it had.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    pub(super) brokers: usize,
    pub(super) namespaces: usize,
    pub(super) bundles: usize,
}

impl Dictionary {
    /// An empty dictionary for the next segment of the same log. It shares the allocations of names
    /// that this one has, so each name is stored once and compares by pointer.
    pub(in crate::log) fn successor(self) -> Self {
        Self {
            predecessor: Some(Box::new(PredecessorNames {
                brokers: self.brokers,
                namespaces: self.namespaces,
            })),
            ..Self::default()
        }
    }

    /// Returns the tables that resolve the broker and bundle numbers in decoded changes.
    pub(in crate::log) fn names(&self) -> Names<'_> {
        Names {
            brokers: self.brokers.all(),
            bundles: self.bundles.all(),
        }
    }

    /// Returns a checkpoint of the dictionary, for [`roll_back`](Self::roll_back).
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

    /// Returns an upper bound for the encoded size of the newly introduced names, in bytes,
    /// skipping the first `count` of them.
    pub(crate) fn introduced_bytes_max(&self, count: usize) -> usize {
        let names = self.introduced.iter().skip(count);
        names.map(StoredName::bytes_max).sum()
    }

    /// Removes and returns the names that were introduced since the last call. The caller stores
    /// their definitions together with the value that first uses them.
    pub(crate) fn take_introduced(&mut self) -> Vec<StoredName> {
        std::mem::take(&mut self.introduced)
    }

    /// Adds the names that a record introduces. Each must be new.
    pub(crate) fn define_names(&mut self, introduced: &[StoredName]) -> Result<(), Error> {
        for name in introduced {
            match name {
                StoredName::Broker(name) => {
                    let name = BrokerId::new(name)?;
                    let shared = self
                        .predecessor
                        .as_ref()
                        .and_then(|names| names.brokers.get_shared(&name));
                    self.brokers.introduce(shared.unwrap_or(name))?;
                }
                StoredName::Namespace(name) => {
                    let name = Namespace::new(name)?;
                    let shared = self.predecessor.as_ref();
                    let shared = shared.and_then(|names| names.namespaces.get_shared(&name));
                    self.namespaces.introduce(shared.unwrap_or(name))?;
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
            .lookup(broker)
            .unwrap_or_else(|| self.introduce_broker(broker))
    }

    #[cold]
    fn introduce_broker(&mut self, broker: &BrokerId) -> u32 {
        self.introduced
            .push(StoredName::Broker(broker.as_str().to_owned()));
        self.brokers.push(broker.clone())
    }

    pub(crate) fn namespace_number(&mut self, namespace: &Namespace) -> u32 {
        self.namespaces.lookup(namespace).unwrap_or_else(|| {
            self.introduced
                .push(StoredName::Namespace(namespace.as_str().to_owned()));
            self.namespaces.push(namespace.clone())
        })
    }

    #[inline(always)]
    pub(in crate::log) fn bundle_number(&mut self, bundle: &BundleId) -> u32 {
        self.bundles
            .lookup_prefetched(bundle)
            .unwrap_or_else(|| self.introduce_bundle(bundle))
    }

    #[inline(never)]
    fn introduce_bundle(&mut self, bundle: &BundleId) -> u32 {
        let namespace = self.namespace_number(bundle.namespace());
        let lower = bundle.range().lower();
        let upper = bundle.range().upper();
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
