//! A cluster: the log, the registry and the load reports that its brokers share.

use super::observe::failures::Failures;
use crate::balance::{LoadStore, MemoryLoadStore};
use crate::clock::{BootClock, Clock};
use crate::ids::LogId;
use crate::log::file::{FileLog, OpenError};
use crate::log::{EventLog, MemberLog, MemoryLog};
use crate::protocol::Config;
use crate::registry::{LogRegistry, Registry};
use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Which processes write to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogUse {
    /// Only this process writes to the log, so the log can be reopened once this process has
    /// dropped its last handle to it.
    Exclusive,
    /// Several processes may write to the log.
    Shared,
}

/// A cluster: the log, the registry and the load reports that its brokers share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub(super) log_use: LogUse,
    pub(super) log: Arc<dyn EventLog>,
    /// The log as a `FileLog`, if this process writes it to files. The leader keeps it from filling
    /// the disk.
    pub(super) file_log: Option<FileLog>,
    pub(super) registry: Arc<dyn Registry>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) loads: Arc<dyn LoadStore>,
    pub(super) engine_failures: Arc<Failures>,
}

impl Cluster {
    /// Creates an in-process cluster with an in-memory log, which is lost when the process exits.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Cluster;
    ///
    /// let cluster = Cluster::memory();
    /// ```
    #[must_use]
    pub fn memory() -> Self {
        let clock = Arc::new(BootClock);
        let log = Arc::new(MemoryLog::new(LogId::new(1), clock.clone()));
        Self::embedded(log, clock, Config::default().session_ttl)
    }

    /// Opens an in-process cluster with a file log, creating the directory if it does not exist.
    /// While it is open, other processes can follow the log but cannot write to it.
    ///
    /// # Errors
    ///
    /// [`OpenError`](crate::log::file::OpenError): the log is open elsewhere, damaged, or newer
    /// than this library.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Cluster;
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let dir = dir.path();
    /// let cluster = Cluster::file(dir)?;
    /// # Ok::<(), deedbook::log::file::OpenError>(())
    /// ```
    #[cfg(any(unix, windows))]
    pub fn file(dir: impl Into<PathBuf>) -> Result<Self, OpenError> {
        let clock = Arc::new(BootClock);
        let log = FileLog::builder(dir).clock(clock.clone()).open()?;
        Ok(Self::embedded(
            Arc::new(log),
            clock,
            Config::default().session_ttl,
        ))
    }

    /// Creates an in-process cluster on a log that was just opened for writing. A session expires
    /// if it is not renewed within `ttl`.
    #[must_use]
    pub fn embedded<L: MemberLog + 'static>(
        log: Arc<L>,
        clock: Arc<dyn Clock>,
        ttl: Duration,
    ) -> Self {
        let members: Arc<dyn MemberLog> = log.clone();
        let registry = Arc::new(LogRegistry::new(members, Arc::clone(&clock), ttl));
        Self {
            log_use: LogUse::Exclusive,
            file_log: (&*log as &dyn Any).downcast_ref().cloned(),
            log,
            registry,
            loads: Arc::new(MemoryLoadStore::new(Arc::clone(&clock))),
            clock,
            engine_failures: Arc::default(),
        }
    }

    /// Creates a cluster on any engine. Load reports stay within this process unless
    /// [`loads_in`](Self::loads_in) sets a store that all processes share.
    #[must_use]
    pub fn on(log: Arc<dyn EventLog>, registry: Arc<dyn Registry>, clock: Arc<dyn Clock>) -> Self {
        Self {
            log_use: LogUse::Shared,
            file_log: None,
            log,
            registry,
            loads: Arc::new(MemoryLoadStore::new(Arc::clone(&clock))),
            clock,
            engine_failures: Arc::default(),
        }
    }

    /// Sets the store for load reports. To keep them on your own server, use
    /// [`RemoteLoads`](crate::balance::remote_loads::RemoteLoads).
    #[must_use]
    pub fn loads_in(mut self, store: Arc<dyn LoadStore>) -> Self {
        self.loads = store;
        self
    }

    /// Returns the store through which brokers exchange load reports.
    #[must_use]
    pub fn loads(&self) -> &Arc<dyn LoadStore> {
        &self.loads
    }

    /// Returns the cluster's ownership log.
    #[must_use]
    pub fn log(&self) -> &Arc<dyn EventLog> {
        &self.log
    }

    /// Returns the registry, which tracks the live brokers and the leader.
    #[must_use]
    pub fn registry(&self) -> &Arc<dyn Registry> {
        &self.registry
    }
}

/// Makes the brokers of a cluster list the failures of its engine's background work.
#[must_use]
pub fn with_engine_failures(mut cluster: Cluster, failures: Arc<Failures>) -> Cluster {
    cluster.engine_failures = failures;
    cluster
}
