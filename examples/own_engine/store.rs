//! The store, which stands in for your database or replicated state machine.
//!
//! It lives in memory, and holding its lock is a transaction. A real store must make each
//! transaction durable before it answers, and must have its own retention and eviction turned off.

use deedbook::clock::{Clock, Tick};
use deedbook::ids::{BrokerId, EntryId, Epoch, LogId, Position, SessionToken};
use deedbook::log::{AppendError, AppendRefused, Member, Members, SessionEnd};
use deedbook::log::{ReadError, SnapshotError, TrimError};
use deedbook::registry;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The name of the store, which errors give as their `path`.
const ADDRESS: &str = "example://store";

/// How long a call waits for the store. A broker cannot recover from a call that never returns.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Store {
    pub(super) id: LogId,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) ttl: Duration,
    data: Mutex<Data>,
}

/// The contents of the store, which a transaction reads and writes.
#[derive(Debug, Default)]
pub(super) struct Data {
    /// The log. Only a trim removes records.
    pub(super) records: BTreeMap<Position, Record>,
    /// The last position that was issued. It outlasts a trim of all records.
    pub(super) last: Position,
    pub(super) trimmed_below: Position,
    /// The positions of the retained entries, for recognising retries.
    pub(super) positions: HashMap<EntryId, Position>,
    pub(super) snapshot: Option<Snapshot>,
    /// The member list that results from all membership records. Snapshots do not include it.
    pub(super) members: Members,
    /// The leases that are still running, even if their sessions have ended.
    pub(super) leases: BTreeMap<SessionToken, Lease>,
    /// The sessions that have certainly stopped serving: how they ended, and when.
    pub(super) ends: BTreeMap<SessionToken, (SessionEnd, Tick)>,
    pub(super) loads: BTreeMap<BrokerId, StoredLoad>,
    /// How many load reports were written.
    load_writes: u64,
    /// Wakes the readers after each record.
    pub(super) grew: Arc<Condvar>,
}

#[derive(Debug)]
pub(super) enum Record {
    /// A log entry, as the bytes that `codec::encode` returns.
    Entry(Vec<u8>),
    /// A membership record. A store may keep it in any form, such as fields that a script on the
    /// server writes.
    Member(Member),
}

#[derive(Debug)]
pub(super) struct StoredLoad {
    pub(super) bytes: Vec<u8>,
    /// A number that differs for each write, so that readers can skip a report that they know.
    pub(super) stamp: u64,
    pub(super) written_at: Tick,
}

#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub(super) horizon: Position,
    pub(super) blocks: VecDeque<Vec<u8>>,
}

#[derive(Debug)]
pub(super) struct Lease {
    pub(super) expires_at: Tick,
    pub(super) protocol_version: u32,
    pub(super) metadata: String,
}

impl Store {
    pub(super) fn new(clock: Arc<dyn Clock>, ttl: Duration) -> Arc<Self> {
        Arc::new(Self {
            id: LogId::random(),
            clock,
            ttl,
            data: Mutex::default(),
        })
    }

    pub(super) fn connect(self: &Arc<Self>) -> Arc<Connection> {
        Arc::new(Connection {
            store: Arc::clone(self),
            is_cut: Arc::default(),
        })
    }

    /// Simulates a restart. No transaction runs during `downtime`.
    #[cfg(test)]
    pub(super) fn restart(&self, downtime: impl FnOnce()) {
        let mut data = self.data.lock();
        downtime();
        // A real store's clock starts anew, so it cannot tell how much of a lease is left.
        let expires_at = self.clock.now().after(self.ttl);
        for lease in data.leases.values_mut() {
            lease.expires_at = expires_at;
        }
    }
}

impl Data {
    pub(super) fn horizon(&self) -> Position {
        self.snapshot
            .as_ref()
            .map_or(Position::ZERO, |snapshot| snapshot.horizon)
    }

    pub(super) fn is_current(&self, epoch: Epoch) -> bool {
        self.members
            .leader()
            .is_some_and(|leader| leader.epoch == epoch)
    }

    /// Stores a record at the next position, and returns that position. Positions start at 1.
    pub(super) fn push(&mut self, record: Record) -> Position {
        self.last = self.last.next();
        self.records.insert(self.last, record);
        self.grew.notify_all();
        self.last
    }

    pub(super) fn put_load(&mut self, broker: BrokerId, bytes: Vec<u8>, written_at: Tick) {
        self.load_writes += 1;
        let stamp = self.load_writes;
        self.loads.insert(
            broker,
            StoredLoad {
                bytes,
                stamp,
                written_at,
            },
        );
    }
}

/// One process's connection to the store. It implements the log, the registry and the transport for
/// load reports.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) store: Arc<Store>,
    is_cut: Arc<AtomicBool>,
}

impl Connection {
    pub(super) fn transaction(&self) -> Result<MutexGuard<'_, Data>, Unreachable> {
        if self.is_cut.load(Ordering::Relaxed) {
            return Err(Unreachable);
        }
        self.store
            .data
            .try_lock_for(CALL_TIMEOUT)
            .ok_or(Unreachable)
    }

    /// Simulates the loss of the network.
    pub(super) fn cut(&self) {
        self.is_cut.store(true, Ordering::Relaxed);
    }
}

/// The error for a request that could not be sent to the store.
#[derive(Debug)]
pub(super) struct Unreachable;

impl From<Unreachable> for AppendError {
    // If a request was sent but not answered, the error must be `AppendError::Unknown` instead.
    fn from(_: Unreachable) -> Self {
        Self::Refused(AppendRefused::Unavailable {
            path: ADDRESS.into(),
            kind: ErrorKind::NotConnected,
        })
    }
}

impl From<Unreachable> for registry::Error {
    fn from(error: Unreachable) -> Self {
        Self::Unavailable(error.into())
    }
}

impl From<Unreachable> for ReadError {
    fn from(_: Unreachable) -> Self {
        Self::Unavailable {
            path: ADDRESS.into(),
            kind: ErrorKind::NotConnected,
        }
    }
}

impl From<Unreachable> for SnapshotError {
    fn from(_: Unreachable) -> Self {
        Self::Unavailable {
            path: ADDRESS.into(),
            kind: ErrorKind::NotConnected,
        }
    }
}

impl From<Unreachable> for TrimError {
    fn from(_: Unreachable) -> Self {
        Self::Unavailable {
            path: ADDRESS.into(),
            kind: ErrorKind::NotConnected,
        }
    }
}
