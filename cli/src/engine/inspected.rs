//! What a store can tell a reader about its own state.

use crate::Error;
use deedbook::channel::Cluster;

/// A cluster on a server, opened only for reading.
pub(crate) struct Inspected {
    pub(crate) cluster: Cluster,
    pub(crate) server: Box<dyn Server>,
}

/// Why a store that can be read refuses writes.
///
/// Brokers publish their problems through the store, so they cannot report this one. A trial write
/// would need more than read permission, so each store is asked for its state instead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteRefusal {
    /// The cause of the refusal, as a sentence without its full stop.
    pub(crate) cause: &'static str,
    pub(crate) advice: &'static str,
}

/// The server that holds a cluster.
pub(crate) trait Server: Send + Sync {
    fn write_refusal(&self) -> Result<Option<WriteRefusal>, Error>;

    /// Returns the other schemas in the same database that hold a cluster.
    fn other_schemas(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    /// Returns whether the server may have lost commits, and no broker has rejoined since.
    fn is_in_recovery(&self) -> Result<bool, Error> {
        Ok(false)
    }
}
