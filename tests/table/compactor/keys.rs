//! Keys and values, as in other systems, expressed with bundles. A key is a namespace with one
//! bundle, a value is the record of that bundle, and a removal is the end of the namespace.
//!
//! Writing a value assigns the bundle or frees it, in turn, so that each write is one accepted
//! entry. The value for each version is kept beside the log.

use super::cluster::{CheckedReader, Cluster};
use crate::support::{assigning, bundle_of, free, namespace};
use deedbook::ids::{BundleId, Position};
use deedbook::state::{Record, Row};
use deedbook::table::{RowChange, Table};
use std::collections::BTreeMap;

/// A log of values.
pub(crate) struct Keys {
    pub(crate) cluster: Cluster,
    values: BTreeMap<Position, String>,
}

/// The bundle for a key.
pub(crate) fn key_bundle(key: &str) -> BundleId {
    bundle_of(&format!("t/{key}"), 0, u32::MAX)
}

impl Keys {
    pub(crate) fn new() -> Self {
        Self {
            cluster: Cluster::new(),
            values: BTreeMap::new(),
        }
    }

    /// Writes a value.
    pub(crate) fn put(&mut self, key: &str, value: impl ToString) {
        let bundle = key_bundle(key);
        match self
            .cluster
            .table
            .get(&bundle)
            .map(|row| row.record.clone())
        {
            None => self.cluster.create(&format!("t/{key}"), 1),
            // The second broker is the destination, and returns the bundle.
            Some(Record::Assigning { .. }) => self.cluster.change(1, &bundle, free()),
            Some(_) => self.cluster.change(0, &bundle, assigning("b")),
        }
        let version = self.cluster.table.get(&bundle).unwrap().version;
        self.values.insert(version, value.to_string());
    }

    /// Writes a value with an old version, which is rejected.
    pub(crate) fn put_stale(&mut self, key: &str) {
        use deedbook::state::{Body, Change};
        let bundle = key_bundle(key);
        let version = Row::version_of(self.cluster.table.get(&bundle));
        let change = Change {
            bundle,
            expected: version.previous(),
            next: Some(assigning("c")),
        };
        let applied = self.cluster.append(2, None, Body::Changes(vec![change]));
        let rejection = applied.outcome.unwrap_err();
        assert!(["stale_version", "unknown_namespace"].contains(&rejection.name()));
    }

    /// Removes a key. It is no error if the key does not exist.
    pub(crate) fn remove(&mut self, key: &str) {
        let bundle = key_bundle(key);
        let Some(row) = self.cluster.table.get(&bundle) else {
            self.put_stale(key);
            return;
        };
        if row.record != free() {
            self.cluster.change(1, &bundle, free());
        }
        self.cluster.remove(&format!("t/{key}"));
        assert!(
            !self
                .cluster
                .table
                .facts()
                .namespaces
                .contains_key(&namespace(&format!("t/{key}")))
        );
    }

    /// The current value of each key.
    pub(crate) fn values_in(&self, table: &Table) -> BTreeMap<String, String> {
        let rows = table.rows();
        rows.map(|(bundle, row)| (name(bundle), self.value(row)))
            .collect()
    }

    fn value(&self, row: &Row) -> String {
        self.values
            .get(&row.version)
            .cloned()
            .unwrap_or_else(|| "?".to_owned())
    }

    /// What a new reader gets from the newest snapshot on, in order: keys with their values, or
    /// none for a removal.
    pub(crate) fn read_from_snapshot(&self) -> Vec<(String, Option<String>)> {
        let mut newcomer = CheckedReader::new(self.cluster.dyn_log());
        newcomer.check(&self.cluster);
        self.to_key_values(&newcomer.changes)
    }

    /// Changes as keys and values, without the steps that only prepare a removal.
    pub(crate) fn to_key_values(&self, changes: &[RowChange]) -> Vec<(String, Option<String>)> {
        let changes = changes.iter().filter_map(|change| {
            let value = match &change.after {
                Some(row) => Some(self.values.get(&row.version)?.clone()),
                None => None,
            };
            Some((name(&change.bundle), value))
        });
        changes.collect()
    }

    /// The content of the newest snapshot.
    pub(crate) fn compacted(&self) -> BTreeMap<String, String> {
        let snapshot = self.cluster.snapshot();
        snapshot
            .map(|table| self.values_in(&table))
            .unwrap_or_default()
    }
}

fn name(bundle: &BundleId) -> String {
    let namespace = bundle.namespace().as_str();
    namespace.strip_prefix("t/").unwrap_or(namespace).to_owned()
}
