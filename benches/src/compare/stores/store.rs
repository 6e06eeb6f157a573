//! The interfaces of the peers.

use std::path::Path;

/// The most threads that use a store.
pub(in crate::compare) const THREADS_MAX: usize = 64;

/// When an append returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::compare) enum Sync {
    /// An append returns once its records would survive a loss of power.
    Always,
    /// An append returns once the store has its records, without a sync.
    Never,
}

/// A log or store to which several threads append records.
pub(in crate::compare) trait Store: Send + std::marker::Sync {
    /// Appends records together, on the thread of this number.
    fn append(&self, thread: usize, records: &[&[u8]]);

    /// Gives all records of the first thread to `take`, in order.
    fn read(&self, take: &mut dyn FnMut(&[u8]));
}

/// Opens a store in a directory, which may hold it already.
pub(in crate::compare) type Open = fn(&Path, Sync) -> Box<dyn Store>;

/// A peer: its name, and how to open it.
pub(in crate::compare) type Peer = (&'static str, Open);

/// A store that keeps the last value of each key.
pub(in crate::compare) trait KeyValue {
    /// Writes keys and their values in order, and syncs them.
    fn put(&mut self, rows: &[(Vec<u8>, Vec<u8>)]);

    /// Frees as much space as the store can.
    fn compact(&mut self);

    /// Visits all rows in key order.
    fn scan(&self, visit: &mut Visit<'_>);
}

/// Receives a key and its value.
pub(in crate::compare) type Visit<'a> = dyn FnMut(&[u8], &[u8]) + 'a;

/// The name of a key-value store, and how to open or create it in a directory.
pub(in crate::compare) type KeyValuePeer = (&'static str, fn(&Path) -> Box<dyn KeyValue>);
