//! A small pool of connections.

use crate::address::Address;
use crate::caller::Caller;
use crate::caller_kind::CallerKind;
use crate::connector::{Connector, Open};
use crate::error::{Error, code};
use crate::queue::{Priority, Queue, Ticket};
use crate::sql::{self, Row};
use crate::supply::{Checkout, IDLE_MAX, Purpose, Supply};
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::pending::Abandoned;
use std::fmt;
use std::io::ErrorKind;
use std::ops::Deref;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;
use tokio_postgres::error::Severity;

/// How often a pool looks for unused connections.
const IDLE_CHECK: Duration = Duration::from_secs(1);

/// How long a rollback may take before the statement ahead of it is cancelled, and how long the
/// cancellation is repeated before the connection is closed anyway.
const CANCEL_AFTER: Duration = Duration::from_millis(250);
const CANCEL_FOR: Duration = Duration::from_secs(30);

/// ROLLBACK alone would log a warning each time that no transaction is open. In a failed
/// transaction BEGIN fails, and a plain ROLLBACK follows.
const ROLL_BACK_IF_OPEN: &str = "begin; rollback";

const OVERLOADED: &str = "overloaded: all connections are in use, and earlier calls have waited for \
    longer than the timeout";
const OVERTAKEN: &str = "the bundle was released while all connections were in use";

/// Connections to one address, opened on demand on the runtime of the caller. The last one stays
/// open, so that a handover needs no new connection.
pub(crate) struct Pool {
    pub(crate) connector: Arc<Connector>,
    pub(crate) queue: Arc<Queue>,
    /// Serves the admitted callers in order, when fewer connections are open than the pool allows.
    checkout: Mutex<()>,
    supply: Arc<Supply>,
}

/// A pooled connection. It dereferences to a [`tokio_postgres::Client`], and returns to the pool
/// when it is dropped. A statement that is still running then is cancelled, and an open transaction
/// is rolled back.
pub struct Connection {
    pub(crate) open: Arc<Open>,
    pool: Arc<Pool>,
    /// False while the state of the connection is unknown.
    is_reusable: bool,
    /// Where and how to roll back, if a transaction may be open.
    pub(crate) cleanup: Option<(Handle, &'static str)>,
    ticket: Arc<Ticket>,
}

impl Pool {
    pub(crate) fn new(connector: &Arc<Connector>, purpose: Purpose, size: usize) -> Arc<Self> {
        let pool = Arc::new(Self {
            connector: Arc::clone(connector),
            queue: Queue::new(size, connector.timeout),
            checkout: Mutex::default(),
            supply: Supply::new(connector, purpose, size),
        });
        if purpose != Purpose::Heartbeats {
            tokio::spawn(maintain(Arc::downgrade(&pool), purpose));
        }
        pool
    }

    pub(crate) fn address(&self) -> &Address {
        &self.connector.address
    }

    /// See [`Caller::retry`].
    pub(crate) async fn retry<T, F: Future<Output = Result<Connection, Error>>>(
        &self,
        caller: &Caller<'_, T>,
        attempt: impl Fn() -> F,
    ) -> Result<Connection, Error> {
        let returned_at = || self.supply.returned_at();
        caller
            .retry(self.connector.timeout, returned_at, attempt)
            .await
    }

    /// A connection for the application, which may keep the others for any time. A queue that moves
    /// is no failure, so a burst is worked off. But one that is too old accepts no more requests.
    pub(crate) async fn lend<T>(
        self: &Arc<Self>,
        caller: &Caller<'_, T>,
    ) -> Result<Connection, Error> {
        let guard = caller.guard();
        if caller.kind.may_be_refused() && self.queue.is_overloaded(guard.is_some()) {
            // A caller that retries in a loop must not keep the queued ones from running.
            tokio::task::yield_now().await;
            return Err(self.connector.refused(ErrorKind::TimedOut, OVERLOADED));
        }
        let began = BootClock.now();
        let rollback = match guard {
            Some(_) => "rollback",
            None => ROLL_BACK_IF_OPEN,
        };
        let mut acquire = pin!(async {
            if caller.kind == CallerKind::Release
                && let Some(guard) = &guard
            {
                self.queue
                    .wait_for_backlog(guard, self.connector.timeout)
                    .await;
            }
            let (ticket, admission) = self.queue.join(caller.kind.priority(), guard);
            if !self.connector.watch(caller.wait(&ticket, admission)).await {
                // This kind is not transient, so the call is not repeated behind the flush.
                return Err(self.connector.refused(ErrorKind::Other, OVERTAKEN));
            }
            self.acquire_with(ticket).await
        });
        let patience = caller.kind.timeout(self.connector.timeout);
        let mut left = patience;
        while !left.is_zero() {
            if let Ok(connection) = timeout(left, &mut acquire).await {
                let mut connection = connection?;
                connection.cleanup = Some((Handle::current(), rollback));
                return Ok(connection);
            }
            left = patience.saturating_sub(BootClock.now().since(self.supply.returned_at()));
        }
        Err(self.why_unavailable(began))
    }

    fn why_unavailable(&self, since: Tick) -> Error {
        let message = if self.supply.is_in_use() {
            "timed out: all connections are in use"
        } else {
            "timed out while connecting"
        };
        let timed_out = || self.connector.refused(ErrorKind::TimedOut, message);
        self.supply.failure_since(since).unwrap_or_else(timed_out)
    }

    /// Runs statements as one READ COMMITTED transaction, and returns the rows of the last one.
    ///
    /// They travel in a single message, so a client that is paused at any point holds no lock. The
    /// server ends a statement just before the client gives up. Unlike a cancel request, that also
    /// works for a client that is cut off, and never releases a commit that waits for a standby.
    pub(crate) async fn run(self: &Arc<Self>, statements: &str) -> Result<Vec<Row>, Error> {
        self.acquire().await?.run(statements).await
    }

    /// A connection for one call. Each call ahead has a timeout, so a long queue is no failure.
    pub(crate) async fn acquire(self: &Arc<Self>) -> Result<Connection, Error> {
        let (ticket, admission) = self.queue.join(Priority::Request, None);
        self.connector
            .watch(admission)
            .await
            .map_err(|_| Abandoned)?;
        self.acquire_with(ticket).await
    }

    async fn acquire_with(self: &Arc<Self>, ticket: Ticket) -> Result<Connection, Error> {
        Ok(Connection {
            open: self.check_out().await?,
            pool: Arc::clone(self),
            is_reusable: true,
            cleanup: None,
            ticket: Arc::new(ticket),
        })
    }

    fn transaction(&self, statements: &str) -> String {
        let limit = (self.connector.timeout.as_millis() * 9 / 10).clamp(1, i32::MAX as u128);
        format!(
            "set transaction isolation level read committed; set local jit = off; \
             set local statement_timeout = {limit}; {statements}"
        )
    }

    async fn check_out(&self) -> Result<Arc<Open>, Error> {
        let began = BootClock.now();
        // The first caller in the queue opens connections for those behind it.
        self.supply.changed.notify_one();
        let _first = self.checkout.lock().await;
        loop {
            match self.supply.check_out(began, self.queue.admitted()) {
                Checkout::Ready(open) => return Ok(open),
                Checkout::Failed(error) => return Err(error),
                Checkout::Wait(time) => _ = timeout(time, self.supply.changed.notified()).await,
            }
            // A runtime that is shutting down drops each attempt to connect at once, which ends the
            // wait. It can only cancel a task that yields.
            tokio::task::yield_now().await;
        }
    }
}

/// Closes unused connections. A store's pool may be unused for days, so this also pings its last
/// connection. That keeps idle timeouts from closing it, and replaces it if it has broken.
async fn maintain(pool: Weak<Pool>, purpose: Purpose) {
    let mut pinged_at = BootClock.now();
    loop {
        sleep(IDLE_CHECK).await;
        let Some(pool) = pool.upgrade() else {
            return;
        };
        pool.supply.close_unfit();
        let used_at = pool.supply.returned_at().max(pinged_at);
        let is_unused = BootClock.now().since(used_at) >= IDLE_MAX && !pool.supply.is_in_use();
        if purpose == Purpose::Store && is_unused {
            // After a failure the next caller connects, and gets the error if that fails too.
            if let Ok(mut connection) = pool.acquire().await {
                let _ = connection.send("select").await;
            }
            pinged_at = BootClock.now();
        }
    }
}

impl Connection {
    /// See [`Pool::run`].
    pub(crate) async fn run(&mut self, statements: &str) -> Result<Vec<Row>, Error> {
        self.send(&self.pool.transaction(statements)).await
    }

    /// As [`Pool::run`], but a call that times out or is dropped is also cancelled, and holds its
    /// place in the pool until it ends. The server's timeout does not cover the commit.
    pub(crate) async fn run_or_cancel(mut self, statements: &str) -> Result<(), Error> {
        self.cleanup = Some((Handle::current(), ROLL_BACK_IF_OPEN));
        let answer = self.run(statements).await;
        if !matches!(answer, Err(Error::Unknown { .. })) {
            self.cleanup = None;
        }
        answer.map(drop)
    }

    /// Sends one message, and returns the rows of its last query.
    pub(crate) async fn send(&mut self, message: &str) -> Result<Vec<Row>, Error> {
        self.is_reusable = false;
        let connector = &self.pool.connector;
        let address = &connector.address;
        let primary = &connector.primary;
        let call = connector.watch(self.open.client.simple_query(message));
        let Ok(answer) = timeout(connector.timeout, call).await else {
            if primary.is_silent() {
                primary.suspect();
            }
            let address = address.to_string();
            let message = "timed out".to_owned();
            return Err(Error::Unknown { address, message });
        };
        self.is_reusable = answer.as_ref().err().is_none_or(|error| {
            error.as_db_error().is_some_and(|error| {
                error.parsed_severity() == Some(Severity::Error)
                    && error.code().code() != code::READ_ONLY
            })
        });
        // After a failover the other connections also lead to a server that is gone or demoted. If
        // this one is outdated, that is known already.
        if self.is_reusable {
            primary.note_answer();
        } else if self.open.is_current(primary) {
            primary.suspect();
        }
        answer
            .map(sql::rows)
            .map_err(|error| Error::of_call(address, &error))
    }

    /// Ends what the application has left running. The connection counts towards the size of the
    /// pool until the server has done so.
    async fn roll_back(mut self, rollback: &str) {
        let mut row = self.send_rollback(rollback).await;
        if matches!(row, Some(Err(_))) {
            // The transaction had failed, or the cancellation has hit the rollback itself.
            row = self.send_rollback("rollback").await;
        }
        match row {
            Some(Ok(row)) if row.text(0) == Some("off") => self.is_reusable = true,
            Some(Ok(_)) => self.pool.connector.primary.suspect(),
            _ => {}
        }
    }

    /// Cancels the statement ahead if necessary. The row says whether the server is read-only,
    /// because the pool does not see the errors of the application. `None` if there is no answer.
    async fn send_rollback(&self, rollback: &str) -> Option<Result<Row, tokio_postgres::Error>> {
        let message = format!("{rollback}; show transaction_read_only");
        let mut call = pin!(self.open.client.simple_query(&message));
        let answer = async {
            // A cancellation costs a new connection. On a slow network or a busy host, a fixed limit
            // would replace the connection after every use.
            let mut patience = CANCEL_AFTER.max(self.pool.supply.connect_time());
            loop {
                if let Ok(answer) = timeout(patience, &mut call).await {
                    return answer;
                }
                // Through a pooler, a late cancellation could fail the next statement.
                self.open.mark_suspect();
                self.open.canceller.cancel().await;
                patience = CANCEL_AFTER * 4;
            }
        };
        let answer = timeout(CANCEL_FOR, self.pool.connector.watch(answer))
            .await
            .ok()?;
        answer.map(|answer| sql::rows(answer).pop()).transpose()
    }
}

impl Deref for Connection {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.open.client
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some((runtime, rollback)) = self.cleanup.take() {
            // Otherwise the next write would run inside that transaction, and succeed uncommitted.
            let connection = Self {
                open: Arc::clone(&self.open),
                pool: Arc::clone(&self.pool),
                is_reusable: false,
                cleanup: None,
                ticket: Arc::clone(&self.ticket),
            };
            runtime.spawn(connection.roll_back(rollback));
        } else {
            let reusable = self.is_reusable.then(|| Arc::clone(&self.open));
            self.pool.supply.give_back(reusable);
        }
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address().fmt(f)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connection").field(&self.pool).finish()
    }
}
