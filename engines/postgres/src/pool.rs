//! A small pool of connections that keep no session state.

use crate::address::Address;
use crate::error::Error;
use crate::sql::Row;
use parking_lot::Mutex;
use std::fmt;
use std::io::ErrorKind;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_postgres::{Client, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

/// Starts an implicit transaction at the level that the functions of the schema need.
pub(crate) const READ_COMMITTED: &str = "set transaction isolation level read committed";

/// Connections to one address, opened on demand on the runtime of the caller.
pub(crate) struct Pool {
    pub(crate) address: Address,
    pub(crate) timeout: Duration,
    tls: MakeRustlsConnect,
    permits: Arc<Semaphore>,
    /// Guards the unused connections. Held only to add or take one.
    idle: Mutex<Vec<Arc<Open>>>,
}

struct Open {
    client: Client,
    /// Dropping it closes the socket, even if the server does not answer.
    _driver: JoinSet<()>,
}

/// A pooled connection. It dereferences to a [`tokio_postgres::Client`], and returns to the pool
/// when it is dropped. A transaction that is still open then is rolled back.
pub struct Connection {
    open: Arc<Open>,
    pub(crate) pool: Arc<Pool>,
    /// False while the state of the connection is unknown.
    pub(crate) is_reusable: bool,
    /// Where to roll back, if the application may leave a transaction open.
    pub(crate) cleanup: Option<Handle>,
    permit: Arc<OwnedSemaphorePermit>,
}

impl Pool {
    pub(crate) fn new(
        address: Address,
        size: usize,
        timeout: Duration,
    ) -> Result<Arc<Self>, Error> {
        Ok(Arc::new(Self {
            tls: address.tls.connector()?,
            address,
            timeout,
            permits: Arc::new(Semaphore::new(size)),
            idle: Mutex::default(),
        }))
    }

    pub(crate) async fn get(self: &Arc<Self>) -> Result<Connection, Error> {
        let failed = |message| Error::refused(&self.address, ErrorKind::TimedOut, message);
        let permit = timeout(self.timeout, Arc::clone(&self.permits).acquire_owned())
            .await
            .map_err(|_| failed("timed out: all connections are in use"))?
            .map_err(|_| failed("the pool is closed"))?;
        let open = match self.take_idle() {
            Some(open) => open,
            None => timeout(self.timeout, self.connect())
                .await
                .map_err(|_| failed("timed out while connecting"))??,
        };
        Ok(Connection {
            open,
            pool: Arc::clone(self),
            is_reusable: true,
            cleanup: None,
            permit: Arc::new(permit),
        })
    }

    /// Runs statements as one READ COMMITTED transaction, and returns the rows of the last one.
    ///
    /// They travel in a single message, so a client that is paused at any point holds no lock.
    pub(crate) async fn run(self: &Arc<Self>, statements: &str) -> Result<Vec<Row>, Error> {
        let message = format!("{READ_COMMITTED}; {statements}");
        self.get().await?.send(&message).await
    }

    fn take_idle(&self) -> Option<Arc<Open>> {
        let mut idle = self.idle.lock();
        idle.retain(|open| !open.client.is_closed());
        idle.pop()
    }

    async fn connect(&self) -> Result<Arc<Open>, Error> {
        let mut config = self.address.config.clone();
        // A host that does not answer must leave time for the others.
        let hosts = u32::try_from(config.get_hosts().len().max(1)).unwrap_or(u32::MAX);
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(self.timeout / hosts);
        }
        let connected = config.connect(self.tls.clone()).await;
        let (client, connection) =
            connected.map_err(|error| Error::of_connect(&self.address, &error))?;
        let mut _driver = JoinSet::new();
        // The client reports the error of its connection.
        _driver.spawn(async { drop(connection.await) });
        Ok(Arc::new(Open { client, _driver }))
    }
}

impl Connection {
    /// Sends one message, and returns the rows of its last query.
    pub(crate) async fn send(&mut self, message: &str) -> Result<Vec<Row>, Error> {
        self.is_reusable = false;
        let address = &self.pool.address;
        let answer = match timeout(self.pool.timeout, self.simple_query(message)).await {
            Ok(answer) => answer.map_err(|error| Error::of_call(address, &error)),
            Err(_) => Err(Error::Unknown {
                address: address.to_string(),
                message: "timed out".to_owned(),
            }),
        };
        // After a failover the other connections also lead to a server that is gone or demoted.
        match &answer {
            Err(error) if matches!(error, Error::Unknown { .. }) || error.has_code("25006") => {
                self.pool.idle.lock().clear();
            }
            _ => self.is_reusable = true,
        }
        let mut rows = Vec::new();
        for message in answer? {
            match message {
                SimpleQueryMessage::RowDescription(_) => rows.clear(),
                SimpleQueryMessage::Row(row) => rows.push(Row(row)),
                _ => {}
            }
        }
        Ok(rows)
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
        if !self.is_reusable {
            return;
        }
        let Some(runtime) = self.cleanup.take() else {
            self.pool.idle.lock().push(Arc::clone(&self.open));
            return;
        };
        // Otherwise the next claim would run inside that transaction, and succeed uncommitted.
        let mut connection = Self {
            open: Arc::clone(&self.open),
            pool: Arc::clone(&self.pool),
            is_reusable: false,
            cleanup: None,
            permit: Arc::clone(&self.permit),
        };
        runtime.spawn(async move {
            // ROLLBACK alone would log a warning each time that no transaction is open. In a failed
            // transaction BEGIN fails, and the connection is closed.
            connection.is_reusable = connection.send("begin; rollback").await.is_ok();
            drop(connection);
        });
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connection").field(&self.pool).finish()
    }
}
