//! A small pool of connections.

use crate::address::Address;
use crate::caller::Caller;
use crate::caller_kind::CallerKind;
use crate::connection::{Connection, ROLL_BACK_IF_OPEN};
use crate::connector::{Connector, Open};
use crate::error::Error;
use crate::queue::{Priority, Queue, Ticket};
use crate::sql::Row;
use crate::supply::{Checkout, IDLE_MAX, Purpose, Supply};
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::pending::Abandoned;
use std::fmt;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

/// How often a pool looks for unused connections.
const IDLE_CHECK: Duration = Duration::from_secs(1);

const OVERLOADED: &str = "overloaded: all connections are in use, and earlier calls have waited for \
    longer than the timeout";
const OVERTAKEN: &str = "the bundle was released while all connections were in use";

/// Connections to one address, opened on demand on the runtime of the caller. The last one stays
/// open, so that a handover needs no new connection.
pub(crate) struct Pool {
    pub(crate) connector: Arc<Connector>,
    pub(crate) queue: Arc<Queue>,
    /// Makes the callers that the queue has admitted take connections one at a time, in order. This
    /// matters while they wait for new connections to open.
    checkout: Mutex<()>,
    pub(crate) supply: Arc<Supply>,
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

    /// Runs `attempt` with the retries that this kind of caller gets. See [`Caller::retry`].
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

    /// Waits for a connection for the application, which can then hold it indefinitely.
    ///
    /// The timeout restarts whenever a connection is returned to the pool, so that all callers of a
    /// burst are served. New requests are refused while the oldest one has waited for longer than
    /// the timeout.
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

    /// Waits for a connection for one of the engine's own calls. The wait in the queue has no
    /// timeout, because each call ahead has one.
    pub(crate) async fn acquire(self: &Arc<Self>) -> Result<Connection, Error> {
        let (ticket, admission) = self.queue.join(Priority::Request, None);
        self.connector
            .watch(admission)
            .await
            .map_err(|_| Abandoned)?;
        self.acquire_with(ticket).await
    }

    async fn acquire_with(self: &Arc<Self>, ticket: Ticket) -> Result<Connection, Error> {
        let open = self.check_out().await?;
        Ok(Connection::new(open, Arc::clone(self), ticket))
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

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address().fmt(f)
    }
}
