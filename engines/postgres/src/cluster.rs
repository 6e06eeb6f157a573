//! Connects to a cluster: the log, registry and load store that its brokers share.

use crate::address::Address;
use crate::connector::Connector;
use crate::error::Error;
use crate::link::{Database, Link, Thread};
use crate::log::PostgresLog;
use crate::options::Options;
use crate::registry::PostgresRegistry;
use deedbook::balance::LoadStore;
use deedbook::balance::remote_loads::RemoteLoads;
use deedbook::channel::Cluster;
use deedbook::clock::BootClock;
use deedbook::internal::with_engine_failures;
use deedbook::log::EventLog;
use deedbook::pending::{self, Pending};
use deedbook::registry::Registry;
use std::sync::Arc;

/// A cluster in one schema of a PostgreSQL database. Cheap to clone. It has a thread of its own,
/// which ends with the last clone and the last channel that uses it.
///
/// # Examples
///
/// ```no_run
/// use deedbook::Channel;
/// use deedbook_postgres::{Options, PostgresCluster};
///
/// let url = "postgres://app@db.internal/shop";
/// let cluster = PostgresCluster::connect(url, Options::default()).wait_result()?;
/// let broker = Channel::join(cluster, "broker-1:8080".parse()?).start()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct PostgresCluster {
    pub(crate) log: Arc<PostgresLog>,
    pub(crate) registry: Arc<PostgresRegistry>,
    loads: Arc<dyn LoadStore>,
}

impl PostgresCluster {
    /// Connects to the cluster at an [`Address`], and creates its schema on first use. Call
    /// `.result().await` in async code, and `.wait_result()` elsewhere.
    pub fn connect(url: &str, options: Options) -> Pending<Result<Self, Error>> {
        let started = url
            .parse()
            .and_then(|address| Self::start(address, options));
        started.unwrap_or_else(|error| pending::ready(Err(error)))
    }

    pub(crate) fn start(
        address: Address,
        options: Options,
    ) -> Result<Pending<Result<Self, Error>>, Error> {
        let address = options.engine_address.clone().unwrap_or(address);
        let connector = Connector::new(address, &options);
        let thread = Arc::new(Thread::start()?);
        Ok(Arc::clone(&thread).run(async move {
            let database = Arc::new(Database::open(&connector, &options).await?);
            let link = Link { database, thread };
            let log = Arc::new(PostgresLog::new(link.clone()));
            Ok(Self {
                registry: Arc::new(PostgresRegistry::new(log.clone(), options.session_ttl)),
                loads: Arc::new(RemoteLoads::new(link, Arc::new(BootClock))),
                log,
            })
        }))
    }

    /// Opens the connection for heartbeats now, rather than when a broker registers.
    pub(crate) async fn connect_heartbeats(&self, options: Options) -> Result<(), Error> {
        let link = &self.log.link;
        let database = Arc::clone(&link.database);
        let connect = async move { database.connect_heartbeats(&options).await };
        link.thread.run(connect).result().await
    }

    /// Returns the cluster's ownership log. All its methods except `append` block the thread.
    #[must_use]
    pub fn log(&self) -> Arc<dyn EventLog> {
        self.log.clone()
    }

    /// Returns the registry of the cluster's live brokers and leader. Its methods block the thread.
    #[must_use]
    pub fn registry(&self) -> Arc<dyn Registry> {
        self.registry.clone()
    }

    /// Returns the store of the brokers' load reports. Its `collect` method blocks the thread.
    #[must_use]
    pub fn loads(&self) -> Arc<dyn LoadStore> {
        self.loads.clone()
    }
}

impl From<PostgresCluster> for Cluster {
    fn from(cluster: PostgresCluster) -> Self {
        let failures = Arc::clone(&cluster.log.link.database.failures);
        let joined = Self::on(cluster.log, cluster.registry, Arc::new(BootClock));
        with_engine_failures(joined.loads_in(cluster.loads), failures)
    }
}
