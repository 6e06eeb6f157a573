//! Logs on PostgreSQL.

use crate::Error;
use deedbook::channel::Cluster;
use deedbook::ids::Position;
use deedbook::log::{EventLog, MemberLog};
use deedbook_postgres::{Address, Options, PostgresCluster, internal};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Guards the URLs that were given with a password, by the form without it that commands see.
static URLS: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());

/// The URL without its password, which is kept for connecting.
pub(super) fn redact(url: &str) -> Result<String, Error> {
    let redacted = url.parse::<Address>()?.to_string();
    if redacted != url {
        URLS.lock().insert(redacted.clone().into(), url.to_owned());
    }
    Ok(redacted)
}

/// The SQL that creates the schema of an address. Connects to nothing.
pub(crate) fn schema_sql(address: &str) -> Result<String, Error> {
    Ok(address.parse::<Address>()?.schema_sql())
}

fn connect(address: &Path, options: Options) -> Result<PostgresCluster, Error> {
    let url = URLS.lock().get(address).cloned();
    let url = url.unwrap_or_else(|| address.to_string_lossy().into_owned());
    Ok(PostgresCluster::connect(&url, options).wait_result()?)
}

pub(super) fn open(address: &Path) -> Result<Arc<dyn EventLog>, Error> {
    Ok(connect(address, Options::default().read_only())?.log())
}

pub(super) fn inspect(address: &Path) -> Result<Inspected, Error> {
    let postgres = connect(address, Options::default().read_only())?;
    Ok(Inspected {
        cluster: postgres.clone().into(),
        postgres: Some(postgres),
    })
}

/// A cluster on a server, opened only for reading.
pub(crate) struct Inspected {
    pub(crate) cluster: Cluster,
    postgres: Option<PostgresCluster>,
}

impl Inspected {
    pub(super) const fn on_other_engine(cluster: Cluster) -> Self {
        let postgres = None;
        Self { cluster, postgres }
    }

    /// The other schemas of its database that hold a cluster.
    pub(crate) fn other_schemas(&self) -> Result<Vec<String>, Error> {
        let postgres = self.postgres.as_ref();
        Ok(postgres.map_or(Ok(Vec::new()), internal::other_schemas)?)
    }

    /// Whether its server may have lost commits, and no broker has rejoined since.
    pub(crate) fn is_recovering(&self) -> Result<bool, Error> {
        let postgres = self.postgres.as_ref();
        Ok(postgres.map_or(Ok(false), PostgresCluster::is_recovering)?)
    }
}

pub(super) fn join(address: &Path) -> Result<Cluster, Error> {
    let cluster = connect(address, Options::default().existing())?;
    cluster.wait_for_overdue_sessions()?;
    Ok(cluster.into())
}

pub(super) fn create(address: &Path, after: Position) -> Result<Arc<dyn MemberLog>, Error> {
    let log = connect(address, Options::default())?.embedded_log(after)?;
    log.ok_or_else(|| Error::AddressInUse {
        address: address.to_owned(),
    })
}
