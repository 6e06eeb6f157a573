//! The engine under test.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::entry;
use super::retries::{Failure, RetryingRegistry, retry};
use super::rules;
use crate::clock::{BootClock, Clock, Tick};
use crate::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use crate::log::{
    Append, AppendError, Appended, EventLog, Guard, Indeterminate, Members, Payload, Tail,
    TailItem, TrimError,
};
use crate::registry::Registry;
use crate::state::Entry;
use std::cell::{Cell, OnceCell};
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// How long a test waits for the engine before it fails.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// The engine under test: the log and the registry of one new cluster. At the start of a test, the
/// log must hold only what the engine wrote when it was opened.
pub struct Subject {
    pub(super) log: Arc<dyn EventLog>,
    pub(super) registry: Arc<dyn Registry>,
    /// A second connection to the log, which stands for another process. It is opened lazily.
    other: OnceCell<Arc<dyn EventLog>>,
    advance_time: Rc<dyn Fn(Duration)>,
    /// The sum of all durations passed to `advance_time` and `outage`.
    advanced: Cell<Duration>,
    /// Whether `advance_time` or `outage` has ever returned before its duration had passed in real
    /// time, which shows that it sets a clock forward instead of sleeping.
    skips_time: Cell<bool>,
    pub(super) connect: Box<dyn Fn() -> Arc<dyn EventLog>>,
    outage: Rc<dyn Fn(Duration)>,
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subject")
            .field("log", &self.log)
            .finish_non_exhaustive()
    }
}

impl Subject {
    /// Creates a subject from the log and the registry of a new cluster. `advance_time` must
    /// advance their clock by the given duration, or sleep that long if they use real time.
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
            other: OnceCell::new(),
            advanced: Cell::default(),
            skips_time: Cell::default(),
            connect: Box::new(move || Arc::clone(&shared)),
        }
    }

    /// Sets how to open another connection to the same log. Like a second process, it should share
    /// no cache with the first one. Default: all readers and writers share the first connection.
    #[must_use]
    pub fn with_connections(mut self, connect: impl Fn() -> Arc<dyn EventLog> + 'static) -> Self {
        self.connect = Box::new(connect);
        self.other = OnceCell::new();
        self
    }

    /// Sets how to stop the server for a duration and start it again. One test calls it twice:
    /// for longer than a TTL, and then for a second, or half a TTL if that is less. Default: time
    /// passes without an outage.
    #[must_use]
    pub fn with_outages(mut self, outage: impl Fn(Duration) + 'static) -> Self {
        self.outage = Rc::new(outage);
        self
    }

    /// Reads a clock that runs at least as fast as the engine's, whether that is real or manual.
    pub(super) fn now(&self) -> Tick {
        // A clock that is set forward may also run, even during that call, so both times count.
        let skipped = self.skips_time.get().then(|| self.advanced.get());
        BootClock.now().after(skipped.unwrap_or_default())
    }

    pub(super) fn advance(&self, time: Duration) {
        self.pass_time(&*self.advance_time, time);
    }

    /// Stops the engine's server for `time`, and starts it again.
    pub(super) fn stop_for(&self, time: Duration) {
        self.pass_time(&*self.outage, time);
    }

    fn pass_time(&self, pass: &dyn Fn(Duration), time: Duration) {
        let due = BootClock.now().after(time);
        pass(time);
        self.advanced.set(self.advanced.get() + time);
        if BootClock.now() < due {
            self.skips_time.set(true);
        }
    }

    /// Retries `call` after transient errors, for up to [`TIMEOUT`]. Pauses advance both the
    /// engine's clock and real time, because an engine may need either to recover.
    pub(super) fn retry<T, E: Failure>(&self, call: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        let pause = |time| {
            self.advance(time);
            thread::park_timeout(time);
        };
        retry(pause, call)
    }

    pub(super) fn retrying(&self) -> RetryingRegistry<'_> {
        RetryingRegistry(self)
    }

    /// Returns the second connection to the log, on which tests read what the first has written.
    /// Opens it on first use.
    pub(super) fn other(&self) -> &dyn EventLog {
        &**self.other.get_or_init(&self.connect)
    }

    pub(super) fn members(&self) -> Members {
        expect_ok(
            "members can be listed",
            self.retry(|| self.registry.members()),
        )
    }

    pub(super) fn append(&self, entry: &Arc<Entry>, guard: Guard) -> Result<Appended, AppendError> {
        self.retry(|| append_once(&*self.log, entry, guard))
    }

    pub(super) fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        self.retry(|| self.log.trim(horizon))
    }

    pub(super) fn must_append(&self, session: u64, counter: u64) -> Position {
        let appended = self.append(&entry(session, counter), Guard::None);
        let position = expect_ok("an entry is accepted", appended).position;
        expect(rules::POSITIONS_POSITIVE, position > Position::ZERO);
        position
    }

    pub(super) fn register(&self, broker: &BrokerId) -> SessionToken {
        expect_ok(
            "a broker can register",
            self.retry(|| self.registry.register(broker)),
        )
    }

    /// Registers a broker and makes it the leader.
    pub(super) fn lead(&self, broker: &BrokerId) -> (Holder, Epoch) {
        let session = self.register(broker);
        (Holder::new(broker.clone(), session), self.elect(session))
    }

    pub(super) fn elect(&self, session: SessionToken) -> Epoch {
        let epoch = expect_ok("a session can lead", self.retrying().campaign(session));
        epoch.unwrap_or_else(|| violated("a session that campaigns leads if there is no leader"))
    }

    pub(super) fn tail(&self, from: Position) -> Box<dyn Tail> {
        self.tail_on(self.other(), from)
    }

    pub(super) fn tail_on(&self, log: &dyn EventLog, from: Position) -> Box<dyn Tail> {
        expect_ok(
            "retained positions can be read",
            self.retry(|| log.tail(from)),
        )
    }

    pub(super) fn wait(&self, tail: &mut dyn Tail, limit: Duration) -> Option<TailItem> {
        expect_ok("a tail can be read", self.retry(|| tail.next(limit)))
    }

    /// Waits for the next item of a tail that has not caught up.
    pub(super) fn next_item(&self, tail: &mut dyn Tail) -> TailItem {
        self.wait(tail, TIMEOUT)
            .unwrap_or_else(|| violated(rules::CAUGHT_UP_ONCE))
    }

    /// Reads everything from a position on, until the tail has caught up.
    pub(super) fn read(&self, from: Position) -> Vec<(Position, Payload)> {
        self.read_tail(&mut *self.tail(from))
    }

    pub(super) fn read_tail(&self, tail: &mut dyn Tail) -> Vec<(Position, Payload)> {
        let read = read_to_end(|| self.next_item(tail));
        // Brokers stop at a gap, so no retry, refusal or restart may use up a position.
        if self.log.limits().contiguous {
            for ((previous, _), (position, _)) in read.iter().zip(read.iter().skip(1)) {
                expect_eq(rules::CONTIGUOUS, *position, previous.next());
            }
        }
        read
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

/// Calls `next` until it returns `CaughtUp`, and returns the records before that.
pub(super) fn read_to_end(mut next: impl FnMut() -> TailItem) -> Vec<(Position, Payload)> {
    let mut read = Vec::new();
    while let TailItem::Payload { position, payload } = next() {
        read.push((position, payload));
    }
    read
}

pub(super) fn append_once(
    log: &dyn EventLog,
    entry: &Arc<Entry>,
    guard: Guard,
) -> Result<Appended, AppendError> {
    let entry = Arc::clone(entry);
    let Some(answer) = log.append(Append { entry, guard }).wait_for(TIMEOUT) else {
        violated("an append is answered")
    };
    answer.unwrap_or(Err(AppendError::Unknown(Indeterminate::NoAnswer)))
}
