//! Logs on PostgreSQL.

use super::{Inspected, Server, WriteRefusal};
use crate::Error;
use deedbook::channel::Cluster;
use deedbook::ids::Position;
use deedbook::log::{EventLog, MemberLog};
use deedbook_postgres::internal::{self, ReadOnly};
use deedbook_postgres::{Address, Options, PostgresCluster};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The original URLs with their passwords, keyed by the redacted form that subcommands see.
static URLS: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());

/// Returns the URL without its password, and keeps the original in [`URLS`] for connecting.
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
        server: Box::new(postgres),
    })
}

impl Server for PostgresCluster {
    fn write_refusal(&self) -> Result<Option<WriteRefusal>, Error> {
        Ok(internal::read_only(self)?.map(|cause| match cause {
            ReadOnly::Standby => WriteRefusal {
                cause: "This PostgreSQL server is a standby that does not stream from a primary",
                advice: "If the primary is lost, promote a standby. Otherwise check the \
                         replication, and add the primary to the address, here and in the brokers.",
            },
            ReadOnly::NoSynchronousStandby => WriteRefusal {
                cause: "PostgreSQL cannot commit, because no synchronous standby is connected",
                advice: "Restore a standby that `synchronous_standby_names` lists.",
            },
            ReadOnly::Setting => WriteRefusal {
                cause: "The PostgreSQL database is read-only",
                advice: "Find out why `default_transaction_read_only` is on for the server or the \
                         database, check its free disk space, and turn the setting off.",
            },
        }))
    }

    fn other_schemas(&self) -> Result<Vec<String>, Error> {
        Ok(internal::other_schemas(self)?)
    }

    fn is_in_recovery(&self) -> Result<bool, Error> {
        Ok(self.is_recovering()?)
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
