//! What the pools of a process know together about the server behind one address.
//!
//! When one of them sees a sign of a switchover, all stop reusing their connections. When one
//! reaches a new writable server, all connections to the previous one are closed, in use or not.

use crate::address::Address;
use crate::ownerships::Ownerships;
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::ids::LogId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// How long the server may give no answer at all before it is suspected to have vanished.
pub(crate) const SILENCE: Duration = Duration::from_secs(1);

/// Guards the process-wide map of [`Primary`] states, keyed by hosts and database.
static PRIMARIES: Mutex<BTreeMap<String, Weak<Primary>>> = Mutex::new(BTreeMap::new());

#[derive(Debug)]
pub(crate) struct Primary {
    /// The start time of the writable server that was reached last.
    pub(crate) identity: watch::Sender<u64>,
    /// A counter that grows at each sign of a switchover. A connection is reused only in the
    /// generation in which it was opened.
    generation: AtomicU64,
    /// When the server last answered a call, in nanoseconds of the [`BootClock`].
    answered_at: AtomicU64,
    /// Whether the server has answered since the last sign of a switchover.
    has_answered: AtomicBool,
    /// A single permit, so that only one task at a time looks for a new primary.
    pub(crate) search: Arc<Semaphore>,
    /// Guards the ownerships of each schema, which all its stores share.
    ownerships: Mutex<BTreeMap<LogId, Arc<Ownerships>>>,
}

impl Primary {
    pub(crate) fn of(address: &Address) -> Arc<Self> {
        let places = address.hosts.iter().map(|host| {
            let server = (host.get_hosts(), host.get_hostaddrs(), host.get_ports());
            format!("{server:?} {:?}", host.get_dbname().or(host.get_user()))
        });
        let mut primaries = PRIMARIES.lock();
        primaries.retain(|_, primary| primary.strong_count() > 0);
        let known = primaries.entry(places.collect()).or_default();
        known.upgrade().unwrap_or_else(|| {
            let primary = Arc::new(Self {
                identity: watch::Sender::default(),
                generation: AtomicU64::default(),
                answered_at: AtomicU64::default(),
                has_answered: AtomicBool::default(),
                search: Arc::new(Semaphore::new(1)),
                ownerships: Mutex::default(),
            });
            *known = Arc::downgrade(&primary);
            primary
        })
    }

    pub(crate) fn ownerships(&self, log: LogId) -> Arc<Ownerships> {
        Arc::clone(self.ownerships.lock().entry(log).or_default())
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(crate) fn is_silent(&self) -> bool {
        let answered_at = Tick::from_nanos(self.answered_at.load(Ordering::Acquire));
        BootClock.now().since(answered_at) >= SILENCE
    }

    /// Whether any connection has had an answer since the last sign of a switchover.
    pub(crate) fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Acquire)
    }

    pub(crate) fn note_answer(&self) {
        self.has_answered.store(true, Ordering::Release);
        let now = BootClock.now().nanos();
        self.answered_at.fetch_max(now, Ordering::AcqRel);
    }

    /// Records a sign of a switchover, after which pools replace their existing connections.
    pub(crate) fn suspect(&self) {
        self.has_answered.store(false, Ordering::Release);
        self.generation.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn note_writable(&self, identity: u64) {
        self.identity.send_if_modified(|known| {
            let is_new = std::mem::replace(known, identity) != identity;
            if is_new {
                self.suspect();
            }
            is_new
        });
    }
}
