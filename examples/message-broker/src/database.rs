//! Connects to PostgreSQL at the start, and waits for it if it is down.
//!
//! A broker that exited instead would be ready much later than the database, because supervisors
//! lengthen the delay between restarts. That of Kubernetes grows to five minutes.

use super::Error;
use super::store::PostgresStore;
use deedbook_postgres::tokio_postgres::{self, error::SqlState};
use deedbook_postgres::{Options, PostgresCluster};
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Connects to the database, and retries while it is down. Fails only if waiting would not help, as
/// with a wrong password or a malformed address.
pub(super) async fn connect(
    url: &str,
    options: &Options,
) -> Result<(PostgresStore, PostgresCluster), Error> {
    loop {
        match try_connect(url, options).await {
            Err(error) if is_outage(&error) => tracing::warn!(%error, "waiting for the database"),
            result => return result,
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn try_connect(
    url: &str,
    options: &Options,
) -> Result<(PostgresStore, PostgresCluster), Error> {
    let store = PostgresStore::connect(url, options.clone()).await?;
    let cluster = PostgresCluster::connect(url, options.clone());
    Ok((store, cluster.result().await?))
}

fn is_outage(error: &Error) -> bool {
    if let Some(error) = error.downcast_ref::<deedbook_postgres::Error>() {
        // PgBouncer reports a wrong password with the same code as a server that is down.
        return error.is_transient() && !error.to_string().contains("authentication failed");
    }
    // The server may also stop while the example creates its table.
    error
        .downcast_ref::<tokio_postgres::Error>()
        .is_some_and(|error| error.is_closed() || error.code() == Some(&SqlState::ADMIN_SHUTDOWN))
}
