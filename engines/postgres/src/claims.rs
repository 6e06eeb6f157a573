//! Commits concurrent claims together. A *claim* stores a new owner's fencing token, which makes
//! the database reject earlier owners.
//!
//! A claim holds the lock of its namespace until its commit is durable. One at a time, the claims
//! of a takeover would each wait for the disk.
//!
//! Claims and their connections run on a thread of their own. A blocking program drives its runtime
//! only inside its hooks, and the broker claims before it calls those.

use crate::address::Address;
use crate::connection::Connection;
use crate::connector::Connector;
use crate::error::{Error, code};
use crate::link::Thread;
use crate::options::Options;
use crate::pool::Pool;
use crate::reaper::Reaper;
use crate::recovery::without_server_timeouts;
use crate::supply::Purpose;
use crate::{schema, sql};
use deedbook::ids::LogId;
use deedbook::{BundleId, Fence};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

/// The maximum number of claims in one transaction. Each takes one or two entries of the server's
/// lock table, which all clients share and which has about 6,400 by default.
const BATCH_MAX: usize = 128;

/// The maximum number of concurrent batches of claims. A second batch lets other namespaces proceed
/// while the first waits for a paused owner.
const IN_FLIGHT_MAX: usize = 2;

/// The maximum number of connections for claims and for resolving commits whose outcome is unknown.
const CONNECTIONS_MAX: usize = 4;

/// Queues a store's claims, which record the fencing tokens of new owners, and commits them in
/// batches.
#[derive(Debug)]
pub(crate) struct Claims {
    pub(crate) pool: Arc<Pool>,
    pub(crate) thread: Thread,
    /// Guards the claims that are in no batch yet.
    queue: Mutex<VecDeque<Queued>>,
    turns: Semaphore,
    /// Set when a call ends with an unknown outcome. That call might have timed out while starting
    /// a long recovery from a database crash, so the next call first starts the recovery in a
    /// separate statement.
    may_need_recovery: AtomicBool,
}

#[derive(Clone, Debug)]
struct Claim {
    bundle: BundleId,
    fence: Fence,
}

#[derive(Debug)]
struct Queued {
    claim: Claim,
    /// Receives the result of the batch. If it is dropped instead, the caller retries its claim
    /// alone.
    reply: oneshot::Sender<Result<(), Error>>,
}

impl Claims {
    /// Starts the thread for claims and opens its first connection, so that the first claim need
    /// not wait for one. Also returns the ID of the log.
    pub(crate) async fn connect(
        address: Address,
        options: Options,
    ) -> Result<(Arc<Self>, LogId), Error> {
        let thread = Thread::start()?;
        let connect = async move {
            let connector = Connector::new(address, &options);
            let pool = Pool::new(&connector, Purpose::Store, CONNECTIONS_MAX);
            Reaper::start(&connector, &pool, &Handle::current());
            let log = schema::open(&pool, &options.existing()).await?;
            Ok((pool, log))
        };
        let (pool, log) = thread.call(connect).await?;
        let claims = Self {
            pool,
            thread,
            queue: Mutex::default(),
            turns: Semaphore::new(IN_FLIGHT_MAX),
            may_need_recovery: AtomicBool::new(false),
        };
        Ok((Arc::new(claims), log))
    }

    pub(crate) fn schema(&self) -> &str {
        &self.pool.address().schema
    }

    /// Returns the start time of the writable server that was reached last, which identifies that
    /// server.
    pub(crate) fn server(&self) -> u64 {
        *self.pool.connector.primary.identity.borrow()
    }

    /// Returns how long a claim waits for open transactions before it terminates them, as an SQL
    /// interval. It is at most half of the call's timeout.
    pub(crate) fn patience(&self) -> String {
        let patience = Duration::from_secs(1).min(self.pool.connector.timeout / 2);
        format!("interval '{} ms'", patience.as_millis())
    }

    pub(crate) async fn claim(
        self: &Arc<Self>,
        bundle: BundleId,
        fence: Fence,
    ) -> Result<(), Error> {
        let claim = Claim { bundle, fence };
        let (reply, answer) = oneshot::channel();
        self.queue.lock().push_back(Queued {
            claim: claim.clone(),
            reply,
        });
        // Lets the other tasks that are ready add their claims to the batch.
        tokio::task::yield_now().await;
        // A task of its own, so that a caller that gives up does not cancel the claims of others.
        self.thread.handle.spawn(Arc::clone(self).send_batch());
        match answer.await {
            Ok(result) => result,
            Err(_) => self.run(self.statement(vec![&claim])).await,
        }
    }

    /// Runs a statement outside any batch. See [`Connection::run_or_cancel`].
    pub(crate) async fn run(self: &Arc<Self>, statement: String) -> Result<(), Error> {
        let claims = Arc::clone(self);
        let call = async move { claims.send(claims.connection().await?, &statement).await };
        self.thread.call(call).await
    }

    /// Takes a connection from the pool, and first starts a recovery if one may be needed.
    ///
    /// If the cluster runs on another engine, the first claim after a database crash starts the
    /// recovery. That can exceed the claim's timeout, so this starts it in a separate statement
    /// without server timeouts.
    async fn connection(&self) -> Result<Connection, Error> {
        let mut connection = self.pool.acquire().await?;
        if self.may_need_recovery.load(Ordering::Relaxed) {
            let resume = without_server_timeouts(self.schema(), "resume_for_claim()");
            match connection.run(&resume).await {
                // Schemas before version 4 lack the function, and a role may lack the right to use
                // it.
                Err(error) if matches!(error.code(), Some(code::NO_FUNCTION | code::DENIED)) => {}
                resumed => drop(resumed?),
            }
            self.may_need_recovery.store(false, Ordering::Relaxed);
        }
        Ok(connection)
    }

    async fn send(&self, connection: Connection, statement: &str) -> Result<(), Error> {
        let result = connection.run_or_cancel(statement).await;
        if matches!(result, Err(Error::Unknown { .. })) {
            self.may_need_recovery.store(true, Ordering::Relaxed);
        }
        result
    }

    async fn send_batch(self: Arc<Self>) {
        let _turn = self.turns.acquire().await;
        if self.queue.lock().is_empty() {
            return;
        }
        // The batch is taken after every wait. A claim that was dropped meanwhile must not be sent:
        // its retry may have been acknowledged and then lost, and this one would revive it.
        let connection = self.connection().await;
        let batch = self.take_batch();
        if batch.is_empty() {
            return;
        }
        let result = match connection {
            Ok(connection) => {
                let claims = batch.iter().map(|queued| &queued.claim).collect();
                let result = self.send(connection, &self.statement(claims)).await;
                if result.is_err() && batch.len() > 1 {
                    // One stale or slow claim fails the transaction, so each is repeated alone.
                    return;
                }
                result
            }
            Err(error) => Err(error),
        };
        for queued in batch {
            let _ = queued.reply.send(result.clone());
        }
    }

    fn take_batch(&self) -> Vec<Queued> {
        let mut queue = self.queue.lock();
        let oldest_first = std::iter::from_fn(|| queue.pop_front());
        let wanted = oldest_first.filter(|queued| !queued.reply.is_closed());
        wanted.take(BATCH_MAX).collect()
    }

    /// Builds a single SQL statement for all `claims`, so that they share one timeout and one wait
    /// for paused owners.
    fn statement(&self, mut claims: Vec<&Claim>) -> String {
        // All brokers lock namespaces in the same order, or their batches could deadlock.
        claims.sort_by_key(|claim| claim.bundle.namespace().as_str());
        let bundles = || claims.iter().map(|claim| &claim.bundle);
        let namespaces = sql::array(bundles().map(|bundle| bundle.namespace().as_str()));
        let first_keys = sql::array(bundles().map(|bundle| bundle.range().lower()));
        let last_keys = sql::array(bundles().map(|bundle| bundle.range().last()));
        let fences = sql::array(claims.iter().map(|claim| claim.fence));
        let schema = self.schema();
        let patience = self.patience();
        format!(
            "select {schema}.claim(namespace, first_key, last_key, fence, \
             statement_timestamp() + {patience} - clock_timestamp()) \
             from unnest({namespaces}::text[], {first_keys}::bigint[], {last_keys}::bigint[], \
             {fences}::bigint[]) claims (namespace, first_key, last_key, fence)"
        )
    }
}
