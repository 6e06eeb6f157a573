//! The connection for heartbeats, which the log shares while it cannot open one of its own.
//!
//! A broker whose heartbeats arrive keeps its bundles and its leadership, so it has to use the log
//! too. The connection cannot be replaced at such a time, so no call of the log may close it.
//!
//! Heartbeats come first. A lease counts from the moment at which its renewal is requested, so two
//! renewals must fit into it, with the calls ahead of them. Therefore at most one other call is ahead
//! of a heartbeat, and none is admitted after a slow heartbeat. The log then fails as it would without
//! this connection. A call that was admitted and then stalls can still outlast the lease.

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
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// A write waits for the lock of the log for this fraction of a session's TTL.
const LOCK_WAITS_PER_TTL: u32 = 10;

/// How often a broker renews its session within one TTL.
const RENEWALS_PER_TTL: u32 = 3;

#[derive(Debug)]
pub(crate) struct Heartbeats {
    pub(crate) pool: Arc<Pool>,
    /// One permit, so that at most one other call is ahead of a heartbeat.
    other_turn: Arc<Semaphore>,
    ttl: Duration,
    /// Guards when the last heartbeat ended, if it was slow. Never held during a call.
    slow_at: Mutex<Option<Tick>>,
    /// Guards when each session was last renewed. Never held during a call.
    renewed_at: Mutex<BTreeMap<i64, Tick>>,
}

impl Heartbeats {
    pub(crate) fn new(connector: &Arc<Connector>, session_ttl: Duration) -> Self {
        Self {
            pool: Pool::new(connector, Purpose::Heartbeats, 1),
            other_turn: Arc::new(Semaphore::new(1)),
            ttl: session_ttl,
            slow_at: Mutex::default(),
            renewed_at: Mutex::default(),
        }
    }

    pub(crate) fn note_renewal(&self, session: i64) {
        self.forget_old_renewals();
        self.renewed_at.lock().insert(session, BootClock.now());
    }

    /// Writes must not keep a session alive that nobody renews.
    fn forget_old_renewals(&self) {
        let now = BootClock.now();
        self.renewed_at
            .lock()
            .retain(|_, time| now.since(*time) < self.ttl);
    }

    /// Sends a heartbeat. See [`Pool::run`].
    pub(crate) async fn run(&self, statements: &str) -> Result<Vec<Row>, Error> {
        let requested_at = BootClock.now();
        let mut connection = self.acquire().await?;
        let sent_at = BootClock.now();
        let answer = connection.run(statements).await;
        let now = BootClock.now();
        // With another call ahead, the next heartbeat would take two round trips, or as long as this one.
        let expected = now.since(requested_at).max(now.since(sent_at) * 2);
        *self.slow_at.lock() = (expected > self.ttl / RENEWALS_PER_TTL).then_some(now);
        answer
    }

    /// Sends a notification, which always uses this connection.
    pub(crate) async fn notify(&self, statements: &str) -> Result<(), Error> {
        let (_turn, mut connection) = self.acquire_for_other().await?;
        connection.run(statements).await.map(drop)
    }

    /// Runs a call of the log. It continues after its caller has timed out or was dropped.
    pub(crate) async fn run_for_log(&self, statements: String) -> Result<Vec<Row>, Error> {
        let (turn, mut connection) = self.acquire_for_other().await?;
        let call = tokio::spawn(async move {
            let _turn = turn;
            connection.run_until_replaceable(&statements).await
        });
        let answer = timeout(self.pool.connector.timeout, call).await;
        let answer = answer.map_err(|_| Error::timed_out(self.pool.address()))?;
        answer.map_err(|_| Abandoned)?
    }

    /// Runs a write of the log, so that a stalled disk does not end the session.
    ///
    /// A stalled commit holds the lock of `head`, so later writes fail there and let the heartbeats
    /// pass. If this is the commit that stalls, it also holds the lock that an expiry needs. No expiry
    /// then queues behind it, which would be ahead of the next heartbeat. The write also changes the
    /// heartbeat count, so that the others measure a new TTL from the end of the stall.
    pub(crate) async fn write_for_log(&self, statements: &str) -> Result<Vec<Row>, Error> {
        let schema = &self.pool.address().schema;
        let limit = (self.ttl / LOCK_WAITS_PER_TTL)
            .as_millis()
            .clamp(1, i32::MAX as u128);
        self.forget_old_renewals();
        let sessions = sql::array(self.renewed_at.lock().keys().map(i64::to_string));
        let try_lock = sql::try_lock_expiry(schema);
        self.run_for_log(format!(
            "set local lock_timeout = {limit}; select from {schema}.head where one for update; \
             update {schema}.sessions set beats = beats + 1 where token::text = any ({sessions}); \
             select {try_lock}; {statements}"
        ))
        .await
    }

    /// The connection for a call that is not a heartbeat.
    async fn acquire_for_other(&self) -> Result<(OwnedSemaphorePermit, Connection), Error> {
        let turn = Arc::clone(&self.other_turn).acquire_owned();
        let turn = self.wait_in_queue(turn).await?.map_err(|_| Abandoned)?;
        let connection = self.acquire().await?;
        // This comes after the wait, because the heartbeat ahead may be the first slow one. After a
        // TTL without heartbeats there is no lease to protect.
        let slow_at = *self.slow_at.lock();
        if slow_at.is_some_and(|at| BootClock.now().since(at) < self.ttl) {
            let message =
                "the log has no connection, and cannot share one while heartbeats are slow";
            return Err(self.pool.connector.refused(ErrorKind::TimedOut, message));
        }
        Ok((turn, connection))
    }

    async fn acquire(&self) -> Result<Connection, Error> {
        self.wait_in_queue(self.pool.acquire()).await?
    }

    /// Allows one timeout for the call ahead, and one for connecting.
    async fn wait_in_queue<T>(&self, wait: impl Future<Output = T>) -> Result<T, Error> {
        let connector = &self.pool.connector;
        let message = "timed out while waiting for the connection for heartbeats";
        let result = timeout(connector.timeout.saturating_mul(2), wait).await;
        result.map_err(|_| connector.refused(ErrorKind::TimedOut, message))
    }
}
