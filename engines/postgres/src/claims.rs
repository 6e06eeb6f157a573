//! Commits concurrent claims together.
//!
//! A claim holds the lock of its namespace until its commit is durable. One at a time, the claims
//! of a takeover would each wait for the disk.

use crate::error::Error;
use crate::pool::Pool;
use crate::sql;
use deedbook::{BundleId, Fence};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// The most claims in a transaction. Each takes one or two entries of the server's lock table,
/// which all clients share and which has about 6,400 by default.
const BATCH_MAX: usize = 128;

/// The most batches in flight: other namespaces proceed while one waits for a paused owner.
const IN_FLIGHT_MAX: usize = 2;

/// The queue of a store's claims.
#[derive(Debug)]
pub(crate) struct Claims {
    pub(crate) pool: Arc<Pool>,
    /// Guards the claims that are in no batch yet.
    queue: Mutex<VecDeque<Queued>>,
    turns: Semaphore,
}

#[derive(Clone, Debug)]
struct Claim {
    bundle: BundleId,
    fence: Fence,
}

#[derive(Debug)]
struct Queued {
    claim: Claim,
    /// Dropping it makes the caller send the claim alone.
    reply: oneshot::Sender<Result<(), Error>>,
}

impl Claims {
    pub(crate) fn new(pool: Arc<Pool>) -> Arc<Self> {
        Arc::new(Self {
            pool,
            queue: Mutex::default(),
            turns: Semaphore::new(IN_FLIGHT_MAX),
        })
    }

    /// How long to wait for open transactions, as SQL. The call must not time out before.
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
        // A task of its own, so that a caller that gives up does not cancel the claims of others.
        tokio::spawn(Arc::clone(self).send_batch());
        match answer.await {
            Ok(result) => result,
            Err(_) => self.pool.run_or_cancel(&self.statement(vec![&claim])).await,
        }
    }

    async fn send_batch(self: Arc<Self>) {
        let _turn = self.turns.acquire().await;
        if self.queue.lock().is_empty() {
            return;
        }
        // The batch is taken after every wait. A claim that was dropped meanwhile must not be sent:
        // its retry may have been acknowledged and then lost, and this one would revive it.
        let connection = self.pool.acquire().await;
        let batch = self.take_batch();
        if batch.is_empty() {
            return;
        }
        let result = match connection {
            Ok(connection) => {
                let claims = batch.iter().map(|queued| &queued.claim).collect();
                let result = connection.run_or_cancel(&self.statement(claims)).await;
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

    /// One statement, so that the claims share one timeout and one wait for paused owners.
    fn statement(&self, mut claims: Vec<&Claim>) -> String {
        // All brokers lock namespaces in the same order, or their batches could deadlock.
        claims.sort_by_key(|claim| claim.bundle.namespace().as_str());
        let bundles = || claims.iter().map(|claim| &claim.bundle);
        let namespaces = sql::array(bundles().map(|bundle| bundle.namespace().as_str()));
        let first_keys = sql::array(bundles().map(|bundle| bundle.range().lower()));
        let last_keys = sql::array(bundles().map(|bundle| bundle.range().last()));
        let fences = sql::array(claims.iter().map(|claim| claim.fence));
        let schema = &self.pool.address().schema;
        let patience = self.patience();
        format!(
            "select {schema}.claim(namespace, first_key, last_key, fence, \
             statement_timestamp() + {patience} - clock_timestamp()) \
             from unnest({namespaces}::text[], {first_keys}::bigint[], {last_keys}::bigint[], \
             {fences}::bigint[]) claims (namespace, first_key, last_key, fence)"
        )
    }
}
