//! The engine's calls to the database, and the thread on which they run.

use crate::error::{Error, code};
use crate::pool::Pool;
use crate::sql::{self, Row};
use deedbook::ids::{LogId, Position};
use deedbook::pending::{self, Abandoned, Pending};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

/// The schema of one log. Tasks hold this and not the [`Link`], so that they end with the link.
#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) pool: Arc<Pool>,
    pub(crate) log: LogId,
    /// The highest position that this process has read or written. A server that lacks it has
    /// lost commits.
    seen: AtomicU64,
    /// The highest position that this process has written. Readers wake up when it changes.
    pub(crate) written: watch::Sender<Position>,
}

impl Database {
    pub(crate) fn new(pool: Arc<Pool>, log: LogId) -> Self {
        Self {
            pool,
            log,
            seen: AtomicU64::new(0),
            written: watch::Sender::default(),
        }
    }

    pub(crate) fn schema(&self) -> &str {
        &self.pool.address.schema
    }

    /// Runs statements in one transaction, and returns the rows of the last query. Deals with a
    /// restart, failover or restore of the server first.
    pub(crate) async fn run(&self, statements: &str) -> Result<Vec<Row>, Error> {
        let (schema, log) = (self.schema(), self.log.get());
        let seen = self.seen.load(Ordering::Acquire);
        let entered = format!("select {schema}.enter('{log:032x}', {seen}); {statements}");
        match self.pool.run(&entered).await {
            Err(error) if error.has_code(code::INTERRUPTED) => {
                let resume = format!("select {schema}.resume({seen})");
                self.pool.run(&resume).await?;
                self.pool.run(&entered).await
            }
            answer => answer,
        }
    }

    /// Calls a function of the schema.
    pub(crate) async fn call(&self, function: &str) -> Result<Vec<Row>, Error> {
        let query = format!("select * from {}.{function}", self.schema());
        self.run(&query).await
    }

    pub(crate) fn note_read(&self, position: Position) {
        let position = sql::number(position.get()).unsigned_abs();
        self.seen.fetch_max(position, Ordering::AcqRel);
    }

    pub(crate) fn note_written(&self, position: Position) {
        self.note_read(position);
        self.written
            .send_modify(|written| *written = position.max(*written));
    }

    /// The error for an answer that the functions of the schema do not give.
    pub(crate) fn unexpected(&self) -> Error {
        let message = "unexpected response; was the schema modified?";
        Error::refused(&self.pool.address, ErrorKind::InvalidData, message)
    }
}

/// A runtime with one thread, so that heartbeats do not depend on the application's runtime. It
/// can be dropped anywhere, even on its own thread.
#[derive(Debug)]
pub(crate) struct Thread {
    pub(crate) handle: Handle,
    runtime: Option<Runtime>,
}

impl Thread {
    pub(crate) fn start() -> Result<Self, Error> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("deedbook-postgres")
            .enable_all()
            .build()
            .map_err(|_| Abandoned)?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Pending<T> {
        let (completer, pending) = pending::channel();
        self.handle.spawn(async { completer.complete(work.await) });
        pending
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The database for callers that block. Cheap to clone; the connections close with the last clone.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) database: Arc<Database>,
    pub(crate) thread: Arc<Thread>,
}

impl Link {
    /// As [`Database::run`].
    pub(crate) fn run(&self, statements: String) -> Result<Vec<Row>, Error> {
        let (sender, answer) = mpsc::channel();
        let database = Arc::clone(&self.database);
        let task = async move { sender.send(database.run(&statements).await) };
        self.thread.handle.spawn(task);
        answer.recv().map_err(|_| Abandoned)?
    }

    /// Runs a query that returns exactly one row.
    pub(crate) fn one(&self, query: String) -> Result<Row, Error> {
        let row = self.run(query)?.pop();
        row.ok_or_else(|| self.database.unexpected())
    }

    /// Calls a function of the schema that returns exactly one row.
    pub(crate) fn call(&self, function: &str) -> Result<Row, Error> {
        let schema = self.database.schema();
        self.one(format!("select * from {schema}.{function}"))
    }
}
