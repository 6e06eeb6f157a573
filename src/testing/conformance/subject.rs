//! The engine under test.

use super::assertions::{expect_ok, violated};
use super::entries::entry;
use crate::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use crate::log::{
    Append, AppendError, Appended, EventLog, Guard, Indeterminate, Payload, TailItem,
};
use crate::registry::Registry;
use crate::state::Entry;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a test waits for the engine before it fails.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// One cluster of an engine. Its log holds only what the engine wrote when it was opened.
pub struct Subject {
    pub(super) log: Arc<dyn EventLog>,
    pub(super) registry: Arc<dyn Registry>,
    pub(super) advance_time: Rc<dyn Fn(Duration)>,
    pub(super) connect: Box<dyn Fn() -> Arc<dyn EventLog>>,
    pub(super) outage: Rc<dyn Fn(Duration)>,
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subject")
            .field("log", &self.log)
            .finish_non_exhaustive()
    }
}

impl Subject {
    /// Creates a subject. `advance_time` advances the time of its sessions by the given duration.
    #[must_use]
    pub fn new(
        log: Arc<dyn EventLog>,
        registry: Arc<dyn Registry>,
        advance_time: impl Fn(Duration) + 'static,
    ) -> Self {
        let advance_time = Rc::new(advance_time);
        let shared = Arc::clone(&log);
        Self {
            log,
            registry,
            outage: advance_time.clone(),
            advance_time,
            connect: Box::new(move || Arc::clone(&shared)),
        }
    }

    /// Sets how to open another connection to the same log. Default: all writers share the first
    /// one.
    #[must_use]
    pub fn with_connections(mut self, connect: impl Fn() -> Arc<dyn EventLog> + 'static) -> Self {
        self.connect = Box::new(connect);
        self
    }

    /// Sets how to stop the server for a duration and start it again. Default: time passes without
    /// an outage.
    #[must_use]
    pub fn with_outages(mut self, outage: impl Fn(Duration) + 'static) -> Self {
        self.outage = Rc::new(outage);
        self
    }

    pub(super) fn append(&self, entry: &Arc<Entry>, guard: Guard) -> Result<Appended, AppendError> {
        append_to(&*self.log, entry, guard)
    }

    pub(super) fn must_append(&self, session: u64, counter: u64) -> Position {
        let appended = self.append(&entry(session, counter), Guard::None);
        expect_ok("an entry is accepted", appended).position
    }

    pub(super) fn register(&self, broker: &BrokerId) -> SessionToken {
        expect_ok("a broker can register", self.registry.register(broker))
    }

    /// Registers a broker and makes it the leader.
    pub(super) fn lead(&self, broker: &BrokerId) -> (Holder, Epoch) {
        let session = self.register(broker);
        let epoch = expect_ok("a session can lead", self.registry.campaign(session));
        let Some(epoch) = epoch else {
            violated("a session that campaigns leads if there is no leader")
        };
        (Holder::new(broker.clone(), session), epoch)
    }

    /// Reads everything from a position on, until the tail has caught up.
    pub(super) fn read(&self, from: Position) -> Vec<(Position, Payload)> {
        let mut tail = expect_ok("retained positions can be read", self.log.tail(from));
        let mut read = Vec::new();
        loop {
            match expect_ok("a tail can be read", tail.next(TIMEOUT)) {
                Some(TailItem::Payload { position, payload }) => read.push((position, payload)),
                Some(TailItem::CaughtUp { .. }) => return read,
                None => violated("a tail reports that it has caught up"),
            }
        }
    }

    /// Reads the entries from a position on, without membership records.
    pub(super) fn entries(&self, from: Position) -> Vec<(Position, Arc<Entry>)> {
        let read = self.read(from).into_iter();
        let entries = read.filter_map(|(position, payload)| match payload {
            Payload::Entry(entry) => Some((position, entry)),
            Payload::Member(_) => None,
        });
        entries.collect()
    }
}

/// Appends an entry, and retries until the outcome is known.
pub(super) fn append_to(
    log: &dyn EventLog,
    entry: &Arc<Entry>,
    guard: Guard,
) -> Result<Appended, AppendError> {
    loop {
        let entry = Arc::clone(entry);
        let Some(answer) = log.append(Append { entry, guard }).wait_for(TIMEOUT) else {
            violated("an append is answered")
        };
        match answer.unwrap_or(Err(AppendError::Unknown(Indeterminate::NoAnswer))) {
            Err(AppendError::Unknown(_)) => {}
            known => return known,
        }
    }
}
