//! A small pool of connections that keep no session state.

use crate::address::Address;
use crate::error::{Error, code};
use crate::sql::{self, Row};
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
use tokio_postgres::config::LoadBalanceHosts;
use tokio_postgres::{Client, Config, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

/// Starts an implicit transaction at the level that the functions of the schema need.
const READ_COMMITTED: &str = "set transaction isolation level read committed";

/// How long a host may be silent before the next one is tried as well.
const HEAD_START: Duration = Duration::from_millis(250);

/// Connections to one address, opened on demand on the runtime of the caller.
pub(crate) struct Pool {
    pub(crate) address: Address,
    timeout: Duration,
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
    pool: Arc<Pool>,
    /// False while the state of the connection is unknown. It is then closed, which rolls back.
    is_reusable: bool,
    /// Where and how to roll back, if a transaction may be open.
    pub(crate) cleanup: Option<(Handle, &'static str)>,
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

    /// A connection for the application, which may keep the others for any time.
    pub(crate) async fn lend(
        self: &Arc<Self>,
        rollback: &'static str,
    ) -> Result<Connection, Error> {
        let mut connection = self.get(self.timeout).await?;
        connection.cleanup = Some((Handle::current(), rollback));
        Ok(connection)
    }

    async fn get(self: &Arc<Self>, wait: Duration) -> Result<Connection, Error> {
        let Ok(Ok(permit)) = timeout(wait, Arc::clone(&self.permits).acquire_owned()).await else {
            return Err(self.timed_out("timed out: all connections are in use"));
        };
        let open = match self.take_idle() {
            Some(open) => open,
            None => self.connect().await?,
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
        // Each call ahead of this one has a timeout, so a long queue is no failure.
        self.get(Duration::MAX).await?.send(&message).await
    }

    fn timed_out(&self, message: &str) -> Error {
        Error::refused(&self.address, ErrorKind::TimedOut, message)
    }

    fn take_idle(&self) -> Option<Arc<Open>> {
        let mut idle = self.idle.lock();
        idle.retain(|open| !open.client.is_closed());
        idle.pop()
    }

    /// Tries the hosts in order, and takes the first connection that succeeds. An attempt that
    /// fails, or is still silent after its head start, lets the next one begin.
    async fn connect(&self) -> Result<Arc<Open>, Error> {
        let mut hosts = self.address.hosts.clone();
        let is_random = |host: &Config| host.get_load_balance_hosts() == LoadBalanceHosts::Random;
        if hosts.iter().any(is_random) {
            hosts.sort_by_cached_key(|_| sql::unique());
        }
        let head_start = HEAD_START.min(self.timeout / hosts.len() as u32);
        let (mut hosts, mut attempts) = (hosts.into_iter(), JoinSet::new());
        let mut failures = vec![self.timed_out("timed out while connecting")];
        let race = async {
            loop {
                if let Some(mut host) = hosts.next() {
                    // A name may have several addresses, which the client tries in turn.
                    host.connect_timeout(
                        *host.get_connect_timeout().unwrap_or(&(self.timeout / 2)),
                    );
                    let tls = self.tls.clone();
                    attempts.spawn(async move { host.connect(tls).await });
                }
                match timeout(head_start, attempts.join_next()).await {
                    Ok(Some(Ok(Ok(connected)))) => return Some(connected),
                    Ok(Some(Ok(Err(error)))) => {
                        failures.push(Error::of_connect(&self.address, &error));
                    }
                    Ok(None) => return None,
                    _ => {}
                }
            }
        };
        let Ok(Some((client, connection))) = timeout(self.timeout, race).await else {
            // What the primary said explains most, then what a standby said, then a closed port.
            failures.sort_by_key(|failure| failure.code().map(|code| code != code::READ_ONLY));
            return Err(failures.swap_remove(failures.len() - 1));
        };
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
            Err(error)
                if matches!(error, Error::Unknown { .. }) || error.has_code(code::READ_ONLY) =>
            {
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
        let Some((runtime, rollback)) = self.cleanup.take() else {
            self.pool.idle.lock().push(Arc::clone(&self.open));
            return;
        };
        // Otherwise the next write would run inside that transaction, and succeed uncommitted.
        let mut connection = Self {
            open: Arc::clone(&self.open),
            pool: Arc::clone(&self.pool),
            is_reusable: false,
            cleanup: None,
            permit: Arc::clone(&self.permit),
        };
        runtime.spawn(async move {
            connection.is_reusable = connection.send(rollback).await.is_ok();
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
