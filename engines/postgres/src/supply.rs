//! The connections of a pool: which are idle, and when to open or close one.
//!
//! Connections are opened in the background, and a caller takes whichever becomes available first.
//! So a server that is distant, or refuses new connections, never holds up a caller that an open
//! connection can serve.

use crate::connector::{Connector, Open};
use crate::error::{Error, code};
use deedbook::clock::{BootClock, Clock, Tick};
use parking_lot::{Mutex, MutexGuard};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;

/// How long an unused connection stays open, unless it is the last of its pool.
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(9);

/// How long a pool that has open connections waits before it retries a failed attempt to open
/// another.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How often a waiting caller checks for a new primary, or for the end of `RETRY_AFTER`.
const RECHECK: Duration = Duration::from_millis(250);

/// What a pool is used for, which decides when it opens and replaces connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The pool for heartbeats. Its connection is replaced only after a failure of its own, or for
    /// a new primary.
    Heartbeats,
    /// The pool for the log and the registry. Its calls usually take one round trip. So it opens
    /// another connection only for a caller that has already waited for as long as connecting
    /// takes.
    Log,
    /// A pool for claims or for the application's statements. It grows as soon as all connections
    /// are busy.
    Store,
}

/// The open connections of a pool, and those that are being opened.
pub(crate) struct Supply {
    connector: Arc<Connector>,
    purpose: Purpose,
    size: usize,
    /// Guards the connections and their counts. Never held during a call.
    state: Mutex<State>,
    /// Wakes the first waiting caller.
    pub(crate) changed: Notify,
}

#[derive(Default)]
struct State {
    /// The unused connections with the time of their last use, the most recent last.
    idle: Vec<(Arc<Open>, Tick)>,
    in_use: usize,
    /// For each attempt to connect that is in progress, the primary's generation (its count of
    /// suspected switchovers) when the attempt began.
    attempts: Vec<u64>,
    /// The error and the end time of the last attempt to connect, if it failed.
    failure: Option<(Error, Tick)>,
    /// How long the last successful attempt to connect took.
    connect_time: Duration,
    returned_at: Tick,
}

/// The answer to a caller that wants a connection.
pub(crate) enum Checkout {
    /// A connection is available. The caller must [give it back](Supply::give_back).
    Ready(Arc<Open>),
    Failed(Error),
    /// No connection is available yet. The caller should retry when [`Supply::changed`] is
    /// notified, or after this time.
    Wait(Duration),
}

impl Supply {
    pub(crate) fn new(connector: &Arc<Connector>, purpose: Purpose, size: usize) -> Arc<Self> {
        Arc::new(Self {
            connector: Arc::clone(connector),
            purpose,
            size,
            state: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Takes an idle connection for a caller that has waited since `began`, or starts to open more.
    /// `demand` is the number of callers that have or want one.
    pub(crate) fn check_out(self: &Arc<Self>, began: Tick, demand: usize) -> Checkout {
        self.close_unfit();
        let mut state = self.state.lock();
        let generation = self.connector.primary.generation();
        if let Some((error, failed_at)) = &state.failure
            && *failed_at > began
        {
            self.trust_idle_if_server_is_up(&state, error);
        }
        if let Some(index) = state.idle.iter().rposition(|(open, _)| self.trusts(open)) {
            state.in_use += 1;
            return Checkout::Ready(state.idle.remove(index).0);
        }

        let now = BootClock.now();
        // An attempt from before a switchover may hang, so nobody relies on it.
        let attempts = state.attempts.iter().filter(|it| **it == generation);
        let expected = state.in_use + attempts.count();
        if let Some((error, failed_at)) = &state.failure {
            let has_failed = *failed_at > began;
            if has_failed && expected == 0 {
                return Checkout::Failed(error.clone());
            }
            let is_last_chance = has_failed && state.in_use == 0;
            if is_last_chance || expected > 0 && now.since(*failed_at) < RETRY_AFTER {
                return Checkout::Wait(RECHECK);
            }
        }
        let grow_at = began.after(state.connect_time);
        if self.purpose == Purpose::Log && state.in_use > 0 && now < grow_at {
            return Checkout::Wait(grow_at.since(now));
        }

        // After a failure, a single attempt finds out whether the server accepts connections again.
        let wanted = match state.failure {
            Some(_) => demand.min(state.in_use + 1),
            None => demand,
        };
        self.start_attempts(state, generation, wanted.saturating_sub(expected));
        Checkout::Wait(RECHECK)
    }

    /// Retries a failed connection attempt in the background, if [`RETRY_AFTER`] has passed since
    /// the failure and no other attempt is running.
    pub(crate) fn reconnect(self: &Arc<Self>) {
        let state = self.state.lock();
        if let Some((_, failed_at)) = state.failure
            && BootClock.now().since(failed_at) >= RETRY_AFTER
            && state.attempts.is_empty()
        {
            self.start_attempts(state, self.connector.primary.generation(), 1);
        }
    }

    /// Opens a new idle connection, retrying until that succeeds, so that the caller can close its
    /// own. A successful login of another pool would not prove that this is possible, because it
    /// might have taken the server's last slot.
    pub(crate) async fn open_replacement(&self) {
        loop {
            if let Ok(open) = self.connector.connect().await {
                self.state
                    .lock()
                    .idle
                    .push((Arc::new(open), BootClock.now()));
                return;
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    fn start_attempts(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        generation: u64,
        count: usize,
    ) {
        state
            .attempts
            .extend(std::iter::repeat_n(generation, count));
        drop(state);
        for _ in 0..count {
            let supply = Arc::clone(self);
            tokio::spawn(Attempt { supply, generation }.connect());
        }
    }

    /// Returns a checked-out connection to the pool. Pass `None` to free the place of one that
    /// cannot be reused.
    pub(crate) fn give_back(&self, reusable: Option<Arc<Open>>) {
        let now = BootClock.now();
        let mut state = self.state.lock();
        state.in_use -= 1;
        state.returned_at = now;
        state.idle.extend(reusable.map(|open| (open, now)));
        drop(state);
        self.changed.notify_one();
    }

    /// Returns when a connection was last given back.
    pub(crate) fn returned_at(&self) -> Tick {
        self.state.lock().returned_at
    }

    pub(crate) fn connect_time(&self) -> Duration {
        self.state.lock().connect_time
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.state.lock().in_use > 0
    }

    pub(crate) fn has_open(&self) -> bool {
        let state = self.state.lock();
        state.in_use > 0 || state.idle.iter().any(|(open, _)| !open.client.is_closed())
    }

    /// Returns why the last attempt to connect has failed, if no connection is open.
    pub(crate) fn error_if_disconnected(&self) -> Option<Error> {
        self.failure_since(Tick::ZERO).filter(|_| !self.has_open())
    }

    /// Returns why no further connection could be opened, if an attempt has failed since `time`.
    pub(crate) fn failure_since(&self, time: Tick) -> Option<Error> {
        let (error, failed_at) = self.state.lock().failure.clone()?;
        (failed_at > time).then_some(error)
    }

    /// Returns whether a connection may be reused: there has been no sign of a switchover, and none
    /// of its statements was cancelled. The heartbeat connection may always be reused.
    fn trusts(&self, open: &Open) -> bool {
        self.purpose == Purpose::Heartbeats || open.is_current(&self.connector.primary)
    }

    /// Makes all idle connections reusable again if connecting has failed although the server is
    /// up.
    ///
    /// After a failure to connect, a suspect connection is the only way to reach the server. Behind
    /// a firewall that admits no new connection, only the answers to heartbeats show that it is up.
    fn trust_idle_if_server_is_up(&self, state: &State, failure: &Error) {
        let primary = &self.connector.primary;
        let generation = primary.generation();
        let is_demoted = failure.has_code(code::READ_ONLY);
        if failure.is_login_refusal() || primary.has_answered() && !is_demoted {
            for (open, _) in &state.idle {
                open.generation.store(generation, Ordering::Release);
            }
        }
    }

    /// Closes the idle connections that are unreliable, or have been unused for too long. Keeps one
    /// if no other is idle, because the server might refuse new connections, and those in use might
    /// be broken.
    pub(crate) fn close_unfit(&self) {
        let now = BootClock.now();
        let mut state = self.state.lock();
        state.idle.retain(|(open, _)| !open.client.is_closed());
        let is_unfit = |(open, used_at): &mut (Arc<Open>, Tick)| {
            !self.trusts(open) || now.since(*used_at) >= IDLE_MAX
        };
        let newest_unfit = state.idle.extract_if(.., is_unfit).last();
        if state.idle.is_empty() {
            state.idle.extend(newest_unfit);
        }
    }

    fn add(&self, open: Open, connect_time: Duration) {
        let mut state = self.state.lock();
        state.connect_time = connect_time;
        state.failure = None;
        state.idle.retain(|(open, _)| self.trusts(open));
        if state.idle.len() + state.in_use < self.size {
            state.idle.push((Arc::new(open), BootClock.now()));
        }
    }

    fn note_failure(&self, error: Error) {
        let mut state = self.state.lock();
        // An attempt that times out outlasts the caller that has started it.
        self.trust_idle_if_server_is_up(&state, &error);
        state.failure = Some((error, BootClock.now()));
    }
}

/// An attempt to connect in the background. Dropping it removes its entry from `State::attempts`,
/// even if its runtime shuts down.
struct Attempt {
    supply: Arc<Supply>,
    generation: u64,
}

impl Attempt {
    async fn connect(self) {
        let began = BootClock.now();
        match self.supply.connector.connect().await {
            Ok(open) => self.supply.add(open, BootClock.now().since(began)),
            Err(error) => self.supply.note_failure(error),
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // As with a panic in `password_from`. Without an error the caller would retry forever.
            let message = "panicked while connecting";
            let error = self.supply.connector.refused(ErrorKind::Other, message);
            self.supply.note_failure(error);
        }
        let mut state = self.supply.state.lock();
        if let Some(index) = state.attempts.iter().position(|it| *it == self.generation) {
            state.attempts.swap_remove(index);
        }
        drop(state);
        self.supply.changed.notify_one();
    }
}
