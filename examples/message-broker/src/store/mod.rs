//! Where messages are kept. All brokers share the store, so a handover moves no data.
//!
//! A broker can be paused just before a write, and continue after another has taken its bundle.
//! Only the store can stop that write. So each owner first claims the bundle with its fencing
//! token, and the store checks the token atomically with every append.

mod memory;
mod postgres;

pub(super) use memory::MemoryStore;
pub(super) use postgres::PostgresStore;

use super::Error;
use deedbook::{BundleId, Fence, Served};

#[allow(clippy::large_enum_variant, reason = "a process has only one")]
pub(super) enum Store {
    Memory(MemoryStore),
    Postgres(PostgresStore),
}

impl Store {
    /// Claims a bundle with a fencing token, so that the store rejects all further appends of its
    /// earlier owners.
    pub(super) async fn claim(&self, bundle: &BundleId, fence: Fence) -> Result<(), Error> {
        match self {
            Self::Memory(store) => store.claim(bundle, fence).await,
            Self::Postgres(store) => store.claim(bundle, fence).await,
        }
    }

    /// Appends a message and returns its offset. Offsets count from 0 without gaps. If the topic
    /// already has a message with this idempotency key, returns the offset of that one instead.
    ///
    /// Appends to one topic must not run concurrently.
    pub(super) async fn append<T>(
        &self,
        owner: &Served<T>,
        topic: &str,
        idempotency_key: Option<&str>,
        body: &str,
    ) -> Result<u64, Error> {
        match self {
            Self::Memory(store) => store.append(owner, topic, idempotency_key, body).await,
            Self::Postgres(store) => store.append(owner, topic, idempotency_key, body).await,
        }
    }

    /// Returns up to `limit` messages, starting at an offset. Stored messages never change, so
    /// reading needs no fencing token.
    pub(super) async fn read(
        &self,
        topic: &str,
        from: u64,
        limit: usize,
    ) -> Result<Vec<String>, Error> {
        match self {
            Self::Memory(store) => store.read(topic, from, limit).await,
            Self::Postgres(store) => store.read(topic, from, limit).await,
        }
    }
}
