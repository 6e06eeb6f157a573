//! The connection for heartbeats, which the log shares while it cannot open one of its own.
//!
//! A broker whose heartbeats arrive keeps its bundles and its leadership, so it has to use the log
//! too. The connection cannot be replaced at such a time, so no call of the log may close it.
//!
//! Heartbeats come first. A lease counts from the moment at which its renewal is requested, so two
//! renewals must fit into it, with the calls between them. Another call therefore waits until the
//! lease has time for it and for the next heartbeat. If a round trip takes about a third of the
//! TTL, that time never comes. A leader then resigns with a heartbeat, or it would stop all
//! takeovers.
//!
//! The time is estimated from the last heartbeat, of whichever session. A call that takes much
//! longer can still outlast the lease.

use crate::connection::Connection;
use crate::connector::Connector;
use crate::error::Error;
use crate::pool::Pool;
use crate::sql::{self, Row};
use crate::supply::Purpose;
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::pending::Abandoned;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

/// The divisor of the session TTL that gives the longest time for which a write on the heartbeat
/// connection waits for the log's lock.
const LOCK_WAITS_PER_TTL: u32 = 10;

/// The divisor of the session TTL that gives the delay before a call retries, after it has yielded
/// the connection to heartbeats.
const RETRIES_PER_TTL: u32 = 100;

/// The fraction of the session TTL within which calls on the heartbeat connection must be expected
/// to finish. The rest allows for clock drift and jitter.
const USABLE_TTL: f64 = 0.95;

/// How many round trips must fit into the rest of the lease before the log may use the heartbeat
/// connection: the call's own, and the next heartbeat.
const ROUND_TRIPS_FOR_LOG: u32 = 2;

/// How many round trips must fit into the rest of the lease before a notification is sent. A
/// notification saves only the wait for a poll, so it leaves a wide margin.
const ROUND_TRIPS_FOR_NOTIFICATION: u32 = 5;

/// The timing of recent heartbeats, which predicts whether another call fits into the lease.
#[derive(Debug, Default)]
struct Timing {
    /// When the last successful heartbeat was requested.
    lease_start: Tick,
    /// The duration of the last heartbeat, or of its wait for the call ahead if that was longer.
    round_trip: Duration,
}

impl Timing {
    fn has_time_for(&self, round_trips: u32, now: Tick, ttl: Duration) -> bool {
        let age = now.since(self.lease_start);
        // After a TTL without heartbeats there is no lease to protect.
        age >= ttl || age + self.round_trip * round_trips <= ttl.mul_f64(USABLE_TTL)
    }
}

#[derive(Debug)]
pub(crate) struct Heartbeats {
    pub(crate) pool: Arc<Pool>,
    /// Admits one call of the log or notification at a time, so that at most one other call is
    /// ahead of a heartbeat.
    other_turn: Arc<Semaphore>,
    ttl: Duration,
    /// Guards the timing of recent heartbeats. Never held during a call.
    timing: Mutex<Timing>,
    /// Whether, since the last renewal, a call of the log has timed out waiting for the heartbeats
    /// to leave time for it.
    is_log_starved: AtomicBool,
    /// Guards the time at which each session was last renewed. Never held during a call.
    renewed_at: Mutex<BTreeMap<i64, Tick>>,
}

impl Heartbeats {
    pub(crate) fn new(connector: &Arc<Connector>, session_ttl: Duration) -> Self {
        Self {
            pool: Pool::new(connector, Purpose::Heartbeats, 1),
            other_turn: Arc::new(Semaphore::new(1)),
            ttl: session_ttl,
            timing: Mutex::default(),
            is_log_starved: AtomicBool::new(false),
            renewed_at: Mutex::default(),
        }
    }

    pub(crate) fn note_renewal(&self, session: i64) {
        self.forget_old_renewals();
        self.renewed_at.lock().insert(session, BootClock.now());
    }

    /// Forgets the sessions that were not renewed within a TTL. Writes on this connection count as
    /// heartbeats, and must not keep those sessions alive.
    fn forget_old_renewals(&self) {
        let now = BootClock.now();
        self.renewed_at
            .lock()
            .retain(|_, time| now.since(*time) < self.ttl);
    }

    /// Returns the sessions that this process renews, as an SQL array of text.
    fn sessions(&self) -> String {
        self.forget_old_renewals();
        sql::array(self.renewed_at.lock().keys().map(i64::to_string))
    }

    /// Returns SQL for the next heartbeat that resigns this process's leadership, if the log could
    /// not get a turn on the connection. Otherwise returns an empty string. The SQL does nothing if
    /// the log is locked, because a heartbeat must not wait, so a later heartbeat might have to try
    /// again.
    pub(crate) fn resignation_if_starved(&self) -> String {
        if !self.is_log_starved.swap(false, Ordering::Relaxed) {
            return String::new();
        }
        let schema = &self.pool.address().schema;
        let sessions = self.sessions();
        format!(
            "select {schema}.resign(epoch) from (select epoch from {schema}.head \
             where one and leader::text = any ({sessions}) for update skip locked) own;"
        )
    }

    /// Sends a heartbeat. See [`Pool::run`].
    pub(crate) async fn run(&self, statements: &str) -> Result<Vec<Row>, Error> {
        let requested_at = BootClock.now();
        let mut connection = self.acquire().await?;
        let sent_at = BootClock.now();
        let answer = connection.run(statements).await;
        let waited = sent_at.since(requested_at);
        let mut timing = self.timing.lock();
        timing.round_trip = BootClock.now().since(sent_at).max(waited);
        if answer.is_ok() {
            timing.lease_start = requested_at;
        }
        answer
    }

    /// Sends a `NOTIFY` on the heartbeat connection, or skips it if the lease has too little time
    /// left.
    pub(crate) async fn notify(&self, statements: &str) -> Result<(), Error> {
        let _turn = self.take_turn().await?;
        let mut connection = self.acquire().await?;
        if self.has_time_for(ROUND_TRIPS_FOR_NOTIFICATION) {
            connection.run(statements).await?;
        }
        Ok(())
    }

    /// Runs a call of the log on the heartbeat connection. The call continues after its caller has
    /// timed out or was dropped.
    pub(crate) async fn run_for_log(&self, statements: String) -> Result<Vec<Row>, Error> {
        let turn = self.take_turn().await?;
        let Ok(connection) = self.wait_in_queue(self.acquire_for_log()).await else {
            self.is_log_starved.store(true, Ordering::Relaxed);
            let message =
                "the log has no connection, and cannot share one while heartbeats are slow";
            return Err(self.pool.connector.refused(ErrorKind::TimedOut, message));
        };
        let mut connection = connection?;
        let call = tokio::spawn(async move {
            let _turn = turn;
            connection.run_until_replaceable(&statements).await
        });
        let answer = timeout(self.pool.connector.timeout, call).await;
        let answer = answer.map_err(|_| Error::timed_out(self.pool.address()))?;
        answer.map_err(|_| Abandoned)?
    }

    /// Runs a write of the log on the heartbeat connection, in such a way that a stalled disk does
    /// not end the session.
    ///
    /// If another commit has stalled, it holds the lock of the table `head`. This write then times
    /// out on that lock, which frees the connection for heartbeats.
    ///
    /// If this write's own commit stalls, it holds the advisory lock that is needed to expire
    /// sessions, so no expiry can queue ahead of the next heartbeat. The write also counts as a
    /// heartbeat, so other brokers wait for a full TTL from the end of the stall.
    pub(crate) async fn write_for_log(&self, statements: &str) -> Result<Vec<Row>, Error> {
        let schema = &self.pool.address().schema;
        let limit = (self.ttl / LOCK_WAITS_PER_TTL)
            .as_millis()
            .clamp(1, i32::MAX as u128);
        let sessions = self.sessions();
        let try_lock = sql::try_lock_expiry(schema);
        self.run_for_log(format!(
            "set local lock_timeout = {limit}; select from {schema}.head where one for update; \
             update {schema}.sessions set beats = beats + 1 where token::text = any ({sessions}); \
             select {try_lock}; {statements}"
        ))
        .await
    }

    /// Whether this many round trips fit into the rest of the lease. Ask this while holding the
    /// connection, because the heartbeat ahead may be the first slow one.
    fn has_time_for(&self, round_trips: u32) -> bool {
        let timing = self.timing.lock();
        timing.has_time_for(round_trips, BootClock.now(), self.ttl)
    }

    async fn take_turn(&self) -> Result<OwnedSemaphorePermit, Error> {
        let turn = Arc::clone(&self.other_turn).acquire_owned();
        Ok(self.wait_in_queue(turn).await?.map_err(|_| Abandoned)?)
    }

    /// Takes the connection once the lease has time for a call of the log. The queue is fair, so a
    /// call that yields checks again right after the next heartbeat.
    async fn acquire_for_log(&self) -> Result<Connection, Error> {
        loop {
            let connection = self.pool.acquire().await?;
            if self.has_time_for(ROUND_TRIPS_FOR_LOG) {
                return Ok(connection);
            }
            drop(connection);
            sleep(self.ttl / RETRIES_PER_TTL).await;
        }
    }

    async fn acquire(&self) -> Result<Connection, Error> {
        self.wait_in_queue(self.pool.acquire()).await?
    }

    /// Awaits `wait` for at most twice the timeout: once for the call ahead, and once for
    /// connecting.
    async fn wait_in_queue<T>(&self, wait: impl Future<Output = T>) -> Result<T, Error> {
        let connector = &self.pool.connector;
        let message = "timed out while waiting for the connection for heartbeats";
        let result = timeout(connector.timeout.saturating_mul(2), wait).await;
        result.map_err(|_| connector.refused(ErrorKind::TimedOut, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_gives_way_only_if_the_next_heartbeat_would_be_late() {
        let ms = Duration::from_millis;
        for (round_trip, age, is_admitted) in [
            // The last heartbeat has waited for a whole call, and the next one ends after 8 s.
            (2_000, 4_000, true),
            // Here it would end after 12 s, but after 9 s if the last one has not waited.
            (3_000, 6_000, false),
            (3_000, 3_000, true),
            (3_400, 3_400, false),
            // The lease is over.
            (3_400, 10_000, true),
        ] {
            let timing = Timing {
                lease_start: Tick::ZERO,
                round_trip: ms(round_trip),
            };
            let now = Tick::ZERO.after(ms(age));
            let found = timing.has_time_for(ROUND_TRIPS_FOR_LOG, now, ms(10_000));
            assert_eq!(found, is_admitted, "{round_trip} {age}");
        }
    }
}
