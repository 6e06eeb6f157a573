//! An application's own connection pool. Like that of sqlx, it serves callers in order, cannot tell
//! hooks from requests, and refuses after a fixed wait. It shares the engine's driver, which saves
//! building a second one.

use crate::Result;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tokio_postgres::{Client, NoTls};

pub(crate) struct OwnPool {
    url: String,
    timeout: Duration,
    permits: Semaphore,
    idle: Mutex<Vec<Client>>,
}

pub(crate) struct Connection<'a> {
    pool: &'a OwnPool,
    client: Client,
    _permit: SemaphorePermit<'a>,
}

impl OwnPool {
    pub(crate) fn new(url: &str, connections: u16, timeout: Duration) -> Self {
        Self {
            url: url.to_owned(),
            timeout,
            permits: Semaphore::new(connections.into()),
            idle: Mutex::default(),
        }
    }

    pub(crate) async fn get(&self) -> Result<Connection<'_>> {
        let permit = timeout(self.timeout, self.permits.acquire()).await??;
        let idle = self.idle.lock().pop();
        let client = match idle {
            Some(client) if !client.is_closed() => client,
            _ => connect(&self.url).await?,
        };
        Ok(Connection {
            pool: self,
            client,
            _permit: permit,
        })
    }
}

impl Connection<'_> {
    /// Runs the statements as one transaction, and returns the connection to its pool.
    pub(crate) async fn execute(self, statements: &str) -> Result {
        let result = self.client.batch_execute(statements).await;
        self.pool.idle.lock().push(self.client);
        Ok(result?)
    }
}

pub(crate) async fn connect(url: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}
