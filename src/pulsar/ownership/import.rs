//! The result of an audit as the first entries of a new log.

use super::audit::Audit;
use super::coverage::{Overlap, is_child, without_stale_free_bundles};
use super::dropped::NotNative;
use super::native::{BEFORE, cuts, native};
use super::row::AuditRow;
use crate::ids::{BrokerId, BundleId, Cuts, Holder, KeyRange, Namespace, SessionToken};
use crate::state::{Body, CHANGES_MAX, Change, PARTS_MAX, Record, State};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The first entries of a new log: namespaces and owners as an [`Audit`] found them.
///
/// - A bundle in flight keeps its state, so that brokers complete the change.
/// - Keys without a bundle get a free one, since a namespace has no gaps.
/// - A split that does not name its children is dropped: its owner keeps the bundle.
#[derive(Clone, Debug)]
pub struct Import {
    namespaces: BTreeMap<Namespace, BTreeMap<KeyRange, Record>>,
    filled: Vec<BundleId>,
}

/// Why an audit cannot become a log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// Two bundles hold the same keys, which a log does not allow.
    #[error("{namespace}/{} and {namespace}/{} hold the same keys", overlap.first, overlap.second)]
    Overlaps {
        /// The namespace of the overlapping bundles.
        namespace: Namespace,
        /// The key ranges of the two overlapping bundles.
        overlap: Overlap,
    },
    /// A bundle's record cannot be converted, for example because it names no broker.
    #[error("{bundle}: {reason}")]
    NotNative {
        /// The bundle whose record cannot be converted.
        bundle: BundleId,
        /// Why the record has no equivalent in deedbook.
        reason: NotNative,
    },
    /// A namespace has more bundles than can be created at once.
    #[error("{namespace} has {count} bundles; a namespace is created with at most {PARTS_MAX}")]
    TooManyParts {
        /// The namespace that has too many bundles.
        namespace: Namespace,
        /// The number of bundles in the namespace.
        count: usize,
    },
}

impl Import {
    /// Prepares the import of the namespaces and owners that `audit` has found.
    ///
    /// # Errors
    ///
    /// [`ImportError`] if a log does not allow what the audit found.
    pub fn new(audit: &Audit) -> Result<Self, ImportError> {
        let mut import = Self {
            namespaces: BTreeMap::new(),
            filled: Vec::new(),
        };
        for namespace in audit.namespaces() {
            let coverage = audit.coverage(namespace);
            if let Some(&overlap) = coverage.overlaps.first() {
                let namespace = namespace.clone();
                return Err(ImportError::Overlaps { namespace, overlap });
            }
            let mut target = BTreeMap::new();
            let mut parent: Option<(KeyRange, &AuditRow)> = None;
            for (range, row) in by_width(audit, namespace) {
                let is_made_by_split =
                    parent.is_some_and(|(parent, row)| is_child(parent, row, range));
                if is_made_by_split {
                    continue;
                }
                if let Some(record) = target_of(namespace, range, row)? {
                    target.insert(range, record);
                    parent = Some((range, row));
                }
            }
            if target.is_empty() {
                continue;
            }
            for gap in coverage.gaps {
                import.filled.push(BundleId::new(namespace.clone(), gap));
                target.insert(gap, Record::Free);
            }
            if target.len() > PARTS_MAX {
                return Err(ImportError::TooManyParts {
                    namespace: namespace.clone(),
                    count: target.len(),
                });
            }
            import.namespaces.insert(namespace.clone(), target);
        }
        Ok(import)
    }

    /// Returns how many namespaces the log will have.
    #[must_use]
    pub fn namespace_count(&self) -> usize {
        self.namespaces.len()
    }

    /// Returns how many bundles the log will have.
    #[must_use]
    pub fn bundle_count(&self) -> usize {
        self.namespaces.values().map(BTreeMap::len).sum()
    }

    /// Returns the free bundles that the import adds for key ranges that no audited bundle covers.
    #[must_use]
    pub fn filled(&self) -> &[BundleId] {
        &self.filled
    }

    /// Returns the brokers that hold bundles. Each needs a session in the new log.
    #[must_use]
    pub fn holders(&self) -> BTreeSet<BrokerId> {
        let records = self.namespaces.values().flat_map(BTreeMap::values);
        let holders = records.filter_map(Record::holder);
        holders.map(|holder| holder.broker.clone()).collect()
    }

    /// Returns the next entries to append, each with the broker whose session must write it, or
    /// `None` if any session may. Append them, apply them to `table`, and call this again until it
    /// returns no entries.
    ///
    /// `sessions` are those of [`Self::holders`]. A bundle whose holder has none stays assigned.
    pub fn entries(
        &self,
        table: &Table,
        sessions: &BTreeMap<BrokerId, SessionToken>,
    ) -> Vec<(Option<BrokerId>, Body)> {
        let mut bodies = Vec::new();
        let mut changes: BTreeMap<Option<BrokerId>, Vec<Change>> = BTreeMap::new();
        for (namespace, target) in &self.namespaces {
            if !table.facts().namespaces.contains_key(namespace) {
                bodies.push((None, create(namespace, target, table)));
                continue;
            }
            for (range, target) in target {
                let bundle = BundleId::new(namespace.clone(), *range);
                if let Some((author, change)) = next_change_toward(bundle, target, table, sessions)
                {
                    changes.entry(author).or_default().push(change);
                }
            }
        }
        for (author, changes) in changes {
            let groups = changes.chunks(CHANGES_MAX);
            bodies.extend(groups.map(|group| (author.clone(), Body::Changes(group.to_vec()))));
        }
        bodies
    }
}

/// Returns the bundles of a namespace by their lower bound, the widest first: parents before
/// children.
fn by_width<'a>(audit: &'a Audit, namespace: &Namespace) -> Vec<(KeyRange, &'a AuditRow)> {
    let mut rows = without_stale_free_bundles(audit.rows_of(namespace));
    rows.sort_by_key(|(range, _)| (range.lower(), std::cmp::Reverse(range.upper())));
    rows
}

/// Returns the record that a bundle should get; `None` if the new log should not have it.
fn target_of(
    namespace: &Namespace,
    range: KeyRange,
    row: &AuditRow,
) -> Result<Option<Record>, ImportError> {
    let observed = &row.observed;
    let record = match observed.record.state {
        State::Init | State::Deleted => return Ok(None),
        State::Splitting if cuts(observed, range).is_none() => {
            let mut owned = observed.clone();
            owned.record.state = State::Owned;
            owned.record.destination = owned.record.source.take();
            native(&owned, range, BEFORE)
        }
        _ => native(observed, range, BEFORE),
    };
    record.map(Some).map_err(|reason| ImportError::NotNative {
        bundle: BundleId::new(namespace.clone(), range),
        reason,
    })
}

fn create(namespace: &Namespace, target: &BTreeMap<KeyRange, Record>, table: &Table) -> Body {
    let inner: Vec<u32> = target.keys().skip(1).map(|range| range.lower()).collect();
    Body::CreateNamespace {
        namespace: namespace.clone(),
        cuts: Cuts::new(inner).ok(),
        applied: table.facts().floor,
    }
}

/// Returns the next change that brings a bundle closer to `target`, or `None` if none is needed or
/// possible. It comes with the broker that must write it, which is `None` if any may.
fn next_change_toward(
    bundle: BundleId,
    target: &Record,
    table: &Table,
    sessions: &BTreeMap<BrokerId, SessionToken>,
) -> Option<(Option<BrokerId>, Change)> {
    let row = table.get(&bundle)?;
    let broker = target.holder().map(|holder| holder.broker.clone());
    let (author, next) = match (&row.record, target, broker) {
        (Record::Free, Record::Assigning { .. }, _) => (None, target.clone()),
        (Record::Free, _, Some(destination)) => (None, Record::Assigning { destination }),
        (Record::Assigning { .. }, _, Some(broker)) => {
            let owner = Holder::new(broker.clone(), *sessions.get(&broker)?);
            (Some(broker), Record::Owned { owner })
        }
        (Record::Owned { owner }, target, _) => (None, after_owned(owner, target)?),
        _ => return None,
    };
    let change = Change {
        bundle,
        expected: row.version,
        next: Some(next),
    };
    Some((author, change))
}

/// Returns the record that takes an imported bundle from `Owned` to the state of `target`, with
/// `owner` as its source. Returns `None` unless `target` is `Releasing` or `Splitting`.
fn after_owned(owner: &Holder, target: &Record) -> Option<Record> {
    match target {
        Record::Releasing { destination, .. } => Some(Record::Releasing {
            source: owner.clone(),
            destination: destination.clone(),
        }),
        Record::Splitting { cuts, .. } => Some(Record::Splitting {
            source: Some(owner.clone()),
            cuts: cuts.clone(),
        }),
        _ => None,
    }
}
