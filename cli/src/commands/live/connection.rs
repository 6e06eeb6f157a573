//! The cluster to inspect: on a server, or the directory of a log that one process writes.

use super::disk;
use crate::Error;
use crate::engine::{self, Inspected, WriteRefusal};
use deedbook::balance::Reported;
use deedbook::channel::{Cluster, Health};
use deedbook::clock::UnixTime;
use deedbook::ids::{BrokerId, Position};
use deedbook::internal::with_retained_history;
use deedbook::log::file::FileLog;
use deedbook::log::{EventLog, Members};
use deedbook::planner::Profiles;
use deedbook::storage::FsStorage;
use deedbook::table::Table;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A read-only connection, without a session.
pub(crate) struct Connection {
    pub(crate) address: PathBuf,
    /// The log with all the history that it retains.
    pub(crate) history: Arc<dyn EventLog>,
    /// The cluster's state on its server, apart from the log, such as the registry and the load
    /// reports. It is `None` for a log in files, whose brokers keep that state in their own
    /// process.
    shared: Option<Inspected>,
}

impl Connection {
    pub(crate) fn open(address: &Path) -> Result<Self, Error> {
        let shared = engine::inspect(address)?;
        let history: Arc<dyn EventLog> = match &shared {
            Some(Inspected { cluster, .. }) => Arc::clone(cluster.log()),
            None => Arc::new(with_retained_history(FileLog::open_read_only(address)?)),
        };
        Ok(Self {
            address: address.to_owned(),
            history,
            shared,
        })
    }

    fn cluster(&self) -> Option<&Cluster> {
        self.shared.as_ref().map(|shared| &shared.cluster)
    }

    pub(crate) fn is_recovering(&self) -> Result<bool, Error> {
        self.shared
            .as_ref()
            .map_or(Ok(false), |shared| shared.server.is_in_recovery())
    }

    pub(crate) fn other_schemas(&self) -> Result<Vec<String>, Error> {
        let shared = self.shared.as_ref();
        shared.map_or(Ok(Vec::new()), |shared| shared.server.other_schemas())
    }

    pub(crate) fn write_refusal(&self, table: &Table) -> Result<Option<WriteRefusal>, Error> {
        match &self.shared {
            Some(shared) => shared.server.write_refusal(),
            None => Ok(disk::write_refusal(&self.address, table)),
        }
    }

    /// Returns when the snapshot with this horizon was written, or `None` if that is unknown.
    /// Servers do not record the time.
    pub(crate) fn snapshot_time(&self, horizon: Position) -> Option<UnixTime> {
        match &self.shared {
            Some(_) => None,
            None => disk::snapshot_time(&self.address, horizon),
        }
    }

    /// Returns the registry's member list, or `None` for a log in files, which has no shared
    /// registry.
    pub(crate) fn members(&self) -> Result<Option<Members>, Error> {
        let shared = self.cluster();
        let members = shared.map(|cluster| cluster.registry().members());
        Ok(members.transpose()?)
    }

    /// Whether this is a log in files that no process has open for writing.
    pub(crate) fn is_abandoned(&self) -> Result<bool, Error> {
        Ok(self.shared.is_none() && !FsStorage::existing(&self.address)?.is_locked()?)
    }

    /// Collects the brokers' load reports. A log in files has none.
    pub(crate) fn loads(&self) -> Vec<Reported> {
        let shared = self.cluster();
        shared.map_or_else(Vec::new, |cluster| cluster.loads().collect())
    }

    /// Reads the current health report of each live broker. A log in files has none.
    pub(crate) fn health(&self, members: &Members) -> BTreeMap<BrokerId, Health> {
        let shared = self.cluster();
        shared.map_or_else(BTreeMap::new, |cluster| health(cluster, members))
    }

    /// Returns the profiles that came with the most recently collected load reports.
    pub(crate) fn profiles(&self) -> Profiles {
        let shared = self.cluster();
        shared.map_or_else(Profiles::new, |cluster| cluster.loads().profiles())
    }
}

/// Reads the current health report of each member.
pub(crate) fn health(cluster: &Cluster, members: &Members) -> BTreeMap<BrokerId, Health> {
    // A store knows the profiles of the reports that it collected last.
    cluster.loads().collect();
    Health::of_members(&cluster.loads().profiles(), members)
}

/// Opens the cluster at `address` so that the command can join it. Fails if `address` is a
/// directory, whose cluster can only be inspected.
pub(crate) fn join(address: &Path) -> Result<Cluster, Error> {
    let cluster = engine::join(address)?;
    cluster.ok_or_else(|| Error::OnlyLook {
        address: address.to_owned(),
    })
}
