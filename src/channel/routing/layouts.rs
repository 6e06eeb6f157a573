//! Which bundle holds a key, for threads that must not wait.
//!
//! Each namespace that is asked for has a copy of its bundles here. A split outdates it. That does
//! no harm, since a bundle holds the same keys for ever: a thread that finds that a copy does not
//! lead to the present bundle asks the table, and has the copy replaced.

use crate::ids::{BundleId, Namespace, SharedIdMap};
use crate::state::{Record, View};
use crate::table::Table;
use std::fmt;

/// The bundles of the namespaces that were asked for, in order.
#[derive(Default)]
pub(crate) struct Layouts(SharedIdMap<Namespace, Box<[BundleId]>>);

impl Layouts {
    /// Gives `read` the bundle that held the key when the namespace was last noted. Takes no lock.
    pub(crate) fn at_key<T>(
        &self,
        namespace: &Namespace,
        key: u32,
        read: impl FnOnce(&BundleId) -> Option<T>,
    ) -> Option<T> {
        let layouts = self.0.pin();
        let bundles = layouts.get(namespace)?;
        let behind = bundles.partition_point(|bundle| bundle.range().lower() <= key);
        let bundle = bundles.get(behind.checked_sub(1)?)?;
        bundle.range().contains(key).then(|| read(bundle)).flatten()
    }

    /// Notes the present bundles of a namespace, unless the copy leads from the key to `bundle`.
    pub(crate) fn note(&self, table: &Table, bundle: &BundleId, key: u32) {
        let namespace = bundle.namespace();
        let is_noted = self.at_key(namespace, key, |noted| (noted == bundle).then_some(()));
        if is_noted.is_none() {
            let rows = table.rows_of(namespace);
            let rows = rows.filter(|(_, row)| row.record != Record::Deleted);
            let bundles = rows.map(|(bundle, _)| bundle.clone()).collect();
            self.0.pin().insert(namespace.clone(), bundles);
        }
    }

    /// Drops the copy of a namespace that has ended.
    pub(crate) fn forget(&self, namespace: &Namespace) {
        self.0.pin().remove(namespace);
    }

    /// Drops all copies, because the table has jumped to a snapshot.
    pub(crate) fn clear(&self) {
        self.0.pin().clear();
    }
}

impl fmt::Debug for Layouts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Layouts")
    }
}
