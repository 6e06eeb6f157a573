//! The engine under test.

use super::assertions::{expect, expect_ok, violated};
use super::entries::entry;
use super::rules;
use crate::clock::{BootClock, Clock, Tick};
use crate::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use crate::log::{
    Append, AppendError, Appended, EventLog, Guard, Indeterminate, Members, Payload, Tail, TailItem,
};
use crate::registry::Registry;
use crate::state::Entry;
use std::cell::Cell;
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
    advance_time: Rc<dyn Fn(Duration)>,
    /// How much of the time that `advance_time` was asked for has not passed in real time.
    skipped: Cell<Duration>,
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
    /// Creates a subject. `advance_time` advances the clock of its sessions and its log by the
    /// given duration. If they use real time, it sleeps.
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
            skipped: Cell::default(),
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

    /// Reads a clock that runs at least as fast as the engine's, whether that is real or manual.
    pub(super) fn now(&self) -> Tick {
        BootClock.now().after(self.skipped.get())
    }

    pub(super) fn advance(&self, time: Duration) {
        let due = BootClock.now().after(time);
        (self.advance_time)(time);
        self.skipped
            .set(self.skipped.get() + due.since(BootClock.now()));
    }

    pub(super) fn members(&self) -> Members {
        expect_ok("members can be listed", self.registry.members())
    }

    pub(super) fn append(&self, entry: &Arc<Entry>, guard: Guard) -> Result<Appended, AppendError> {
        append_to(&*self.log, entry, guard)
    }

    pub(super) fn must_append(&self, session: u64, counter: u64) -> Position {
        let appended = self.append(&entry(session, counter), Guard::None);
        let position = expect_ok("an entry is accepted", appended).position;
        expect(rules::POSITIONS_POSITIVE, position > Position::ZERO);
        position
    }

    pub(super) fn register(&self, broker: &BrokerId) -> SessionToken {
        expect_ok("a broker can register", self.registry.register(broker))
    }

    /// Registers a broker and makes it the leader.
    pub(super) fn lead(&self, broker: &BrokerId) -> (Holder, Epoch) {
        let session = self.register(broker);
        (Holder::new(broker.clone(), session), self.elect(session))
    }

    pub(super) fn elect(&self, session: SessionToken) -> Epoch {
        let epoch = expect_ok("a session can lead", self.registry.campaign(session));
        epoch.unwrap_or_else(|| violated("a session that campaigns leads if there is no leader"))
    }

    pub(super) fn tail(&self, from: Position) -> Box<dyn Tail> {
        expect_ok("retained positions can be read", self.log.tail(from))
    }

    /// Reads everything from a position on, until the tail has caught up.
    pub(super) fn read(&self, from: Position) -> Vec<(Position, Payload)> {
        let mut tail = self.tail(from);
        read_to_end(|| next_item(&mut *tail))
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

/// Waits for the next item of a tail that has not caught up.
pub(super) fn next_item(tail: &mut dyn Tail) -> TailItem {
    let item = expect_ok("a tail can be read", tail.next(TIMEOUT));
    item.unwrap_or_else(|| violated(rules::CAUGHT_UP_ONCE))
}

/// Collects the records before the first `CaughtUp`.
pub(super) fn read_to_end(mut next: impl FnMut() -> TailItem) -> Vec<(Position, Payload)> {
    let mut read = Vec::new();
    while let TailItem::Payload { position, payload } = next() {
        read.push((position, payload));
    }
    read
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
