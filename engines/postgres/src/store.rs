//! Transactions that only the owner of a bundle can commit.

use crate::address::Address;
use crate::cluster::PostgresCluster;
use crate::connector::Connector;
use crate::error::{Error, code};
use crate::options::Options;
use crate::ownerships::Ownerships;
use crate::pool::{Connection, Pool, ROLL_BACK_IF_OPEN};
use crate::{guard, schema, sql};
use deedbook::channel::Builder;
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Fence, HookError, Served};
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio_postgres::Client;

/// The most claims in flight. Those of one namespace wait for each other at the server anyway.
const CLAIMS_MAX: usize = 4;

/// A connection pool for your own tables, on which a stale owner cannot commit. Cheap to clone.
///
/// Write through [`begin`](Self::begin). A broker from [`join`](Self::join) claims its bundles by
/// itself. With hooks of your own, or a cluster on another engine, [`claim`](Self::claim) each
/// bundle in `acquire` before reading it. To use another pool or language, call the SQL functions
/// `claim` and `guard` directly (`docs/fencing.md`).
///
/// # Examples
///
/// ```
/// use deedbook::{AsyncHandler, BundleId, Fence, HookError, Served};
/// use deedbook_postgres::FencedStore;
///
/// struct Orders(FencedStore);
///
/// impl AsyncHandler for Orders {
///     type Value = ();
///
///     async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<(), HookError> {
///         Ok(self.0.claim(bundle, fence).await?)
///     }
/// }
///
/// async fn ship(store: &FencedStore, bundle: &Served) -> Result<(), HookError> {
///     let transaction = store.begin(bundle).await?;
///     transaction.batch_execute("update orders set shipped = true where id = 7").await?;
///     Ok(transaction.commit().await?)
/// }
/// ```
#[derive(Clone, Debug)]
pub struct FencedStore {
    pool: Arc<Pool>,
    /// Apart from `pool`, so that claims and transactions never wait for each other's connections.
    claims: Arc<Pool>,
    ownerships: Arc<Ownerships>,
    options: Options,
}

/// Hooks that claim each bundle, and give it an empty value.
struct Claiming<T>(FencedStore, PhantomData<T>);

impl<T: Default + Send + Sync + 'static> AsyncHandler for Claiming<T> {
    type Value = T;

    async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<T, HookError> {
        self.0.claim(bundle, fence).await?;
        Ok(T::default())
    }
}

/// A guarded transaction. It dereferences to a [`tokio_postgres::Client`], and rolls back if it is
/// dropped before [`commit`](Self::commit).
///
/// Behind PgBouncer in transaction mode, use `query_typed` and `execute_typed`, which prepare no
/// named statement.
#[derive(Debug)]
#[must_use = "it rolls back unless it is committed"]
pub struct Transaction {
    // Declared first, so that the doubt is recorded before the connection is free again.
    outcome: Outcome,
    connection: Connection,
}

/// Records a doubt if it is dropped between the start of a commit and its answer.
#[derive(Debug)]
struct Outcome {
    ownerships: Arc<Ownerships>,
    bundle: BundleId,
    fence: Fence,
    is_unknown: bool,
}

impl Drop for Outcome {
    fn drop(&mut self) {
        if self.is_unknown {
            self.ownerships.note_doubt(&self.bundle, self.fence);
        }
    }
}

impl FencedStore {
    /// Connects to the database at an [`Address`], and creates the schema on first use. The
    /// connections run on the tokio runtime of the caller.
    ///
    /// # Errors
    ///
    /// [`Error`] if the address is invalid or the server cannot be used.
    pub async fn connect(url: &str, options: Options) -> Result<Self, Error> {
        let address: Address = url.parse()?;
        let engine = options.engine_address.as_ref().unwrap_or(&address);
        let claims = Pool::new(&Connector::new(engine.clone(), &options), CLAIMS_MAX);
        let pool = Pool::new(&Connector::new(address, &options), options.connections);
        let log = schema::open(&pool, &options).await?;
        if options.engine_address.is_some() {
            let found = schema::open(&claims, &options.clone().existing()).await?;
            if found != log {
                return Err(Error::address(
                    "the engine's address must lead to the same database and schema",
                ));
            }
        }
        Ok(Self {
            ownerships: pool.connector.primary.ownerships(log),
            pool,
            claims,
            options,
        })
    }

    /// Returns a builder for a broker of the cluster in this store's schema. The broker claims each
    /// bundle before it serves it, and keeps a `T::default()` with it, such as an empty cache.
    ///
    /// # Errors
    ///
    /// As [`PostgresCluster::connect`].
    pub async fn join<T>(&self, broker: BrokerId) -> Result<Builder<T>, Error>
    where
        T: Default + Send + Sync + 'static,
    {
        let cluster = PostgresCluster::start(self.pool.address().clone(), self.options.clone())?;
        let builder = Channel::join(cluster.result().await?, broker);
        let (hooks, runtime) = (Claiming(self.clone(), PhantomData), Handle::current());
        let store = self.clone();
        let builder = builder.claim_with(move |bundle, fence| {
            let store = store.clone();
            async move { Ok(store.claim(&bundle, fence).await?) }
        });
        Ok(builder.async_handler(hooks, move |hook| drop(runtime.spawn(hook))))
    }

    /// Makes `fence` the owner of the bundle's keys. When it returns, no earlier owner can commit
    /// any more, so what you read from then on stays current.
    ///
    /// It waits up to 1 second for open transactions of earlier owners, and then terminates them.
    /// Four claims run at once. Others wait for their turn, which does not count towards the
    /// timeout.
    ///
    /// # Errors
    ///
    /// [`Error::Fenced`] if a later owner has claimed any of the keys, or if the server may have
    /// lost commits since this fence first claimed them. Other errors if the call fails.
    pub async fn claim(&self, bundle: &BundleId, fence: Fence) -> Result<(), Error> {
        let (schema, arguments) = (&self.claims.address().schema, arguments(bundle, fence));
        // If the server has lost the first claim, a second one would revive the ownership.
        let call = if self.ownerships.has_claimed(bundle, fence) {
            self.settle(bundle, fence).await?;
            format!("select {schema}.guard({arguments})")
        } else {
            format!(
                "select {schema}.claim({arguments}, {})",
                self.lock_timeout()
            )
        };
        let claimed = self.claims.run_or_cancel(&call).await;
        claimed.map_err(fenced(bundle, fence))?;
        self.ownerships.note_claim(bundle, fence);
        Ok(())
    }

    /// Begins a transaction, at the database's default isolation level, that a later owner's claim
    /// cannot overtake. Write only keys of this bundle in it. The guard costs no extra round trip.
    ///
    /// If the outcome of an earlier commit of this ownership is unknown, it first waits up to 1
    /// second for the ownership's open transactions, and then terminates them.
    ///
    /// # Errors
    ///
    /// [`Error::Fenced`] if a later owner has claimed keys of the bundle, the server may have lost
    /// commits since the claim, or this owner did not claim it. That is
    /// [reported](Served::fence_rejected) to the broker, which gives the bundle up. Other errors if
    /// the call fails.
    pub async fn begin<T>(&self, served: &Served<T>) -> Result<Transaction, Error> {
        let (bundle, fence) = (served.bundle(), served.fence());
        let (schema, arguments) = (&self.pool.address().schema, arguments(bundle, fence));
        let settle = || self.settle(bundle, fence);
        // The commit in doubt may hold the last connection, and another may arise during the wait.
        self.ownerships.resolve(bundle, fence, settle).await?;
        let mut connection = self.pool.lend("rollback").await?;
        self.ownerships.resolve(bundle, fence, settle).await?;
        let begun = guard::begin(&mut connection, schema, &arguments).await;
        let begun = begun.map_err(fenced(bundle, fence));
        if let Err(Error::Fenced { .. }) = begun {
            served.fence_rejected();
        }
        begun?;
        let outcome = Outcome {
            ownerships: Arc::clone(&self.ownerships),
            bundle: bundle.clone(),
            fence,
            is_unknown: false,
        };
        Ok(Transaction {
            outcome,
            connection,
        })
    }

    async fn settle(&self, bundle: &BundleId, fence: Fence) -> Result<(), Error> {
        let (schema, arguments) = (&self.claims.address().schema, arguments(bundle, fence));
        let lock_timeout = self.lock_timeout();
        let settle = format!("select {schema}.settle({arguments}, {lock_timeout})");
        match self.claims.run_or_cancel(&settle).await {
            // Schemas before version 3 have only the part that waits.
            Err(error) if error.has_code(code::NO_FUNCTION) => {
                let namespace = sql::text(bundle.namespace().as_str());
                let gate = format!("gate({namespace}, {}, {fence})", bundle.range().lower());
                let close =
                    format!("select {schema}.close_gate({schema}.{gate}, now() + {lock_timeout})");
                self.claims.run_or_cancel(&close).await
            }
            settled => settled,
        }
    }

    /// How long to wait for open transactions, as SQL. The call must not time out before.
    fn lock_timeout(&self) -> String {
        let lock_timeout = Duration::from_secs(1).min(self.options.timeout / 2);
        format!("interval '{} ms'", lock_timeout.as_millis())
    }

    /// A connection without a guard, for migrations and for reading.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if no connection can be made, or none becomes free in time.
    pub async fn connection(&self) -> Result<Connection, Error> {
        self.pool.lend(ROLL_BACK_IF_OPEN).await
    }
}

/// The arguments of `claim` and `guard`. Quoted numbers need no cast to `bigint`.
fn arguments(bundle: &BundleId, fence: Fence) -> String {
    let (namespace, range) = (sql::text(bundle.namespace().as_str()), bundle.range());
    let (first, last) = (range.lower(), range.last());
    format!("{namespace}, '{first}', '{last}', '{fence}'")
}

fn fenced(bundle: &BundleId, fence: Fence) -> impl FnOnce(Error) -> Error {
    move |error| {
        if !error.has_code(code::FENCED) {
            return error;
        }
        let bundle = bundle.clone();
        Error::Fenced { bundle, fence }
    }
}

impl Transaction {
    /// Commits. Acknowledge a write only after this has succeeded.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if it was rolled back, also because an earlier statement failed, or if a
    /// statement of yours has already ended it.
    /// [`Error::Unknown`] if it may have committed: drop what you have cached of its keys, and
    /// read them again in a new transaction. That one begins only when the outcome is final. The
    /// same holds if this future is dropped.
    pub async fn commit(mut self) -> Result<(), Error> {
        self.outcome.is_unknown = true;
        // COMMIT alone reports success for a transaction that has failed or was rolled back.
        let answer = self.connection.send("savepoint intact; commit").await;
        self.outcome.is_unknown = matches!(answer, Err(Error::Unknown { .. }));
        answer?;
        self.connection.cleanup = None;
        Ok(())
    }
}

impl Deref for Transaction {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.connection
    }
}
