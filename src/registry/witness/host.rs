//! Compares the witnesses on this host with the sessions in the registry.

use crate::ids::{LogId, SessionToken};
use crate::registry::{Error, Registry};
use crate::storage::{Witness, WitnessDir};
use crate::sync::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The age at which an unlocked witness file of another log is removed, because that log may no
/// longer exist.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3600);

/// Guards the ids of this process's witnesses. Held to add one, or to copy them. Brokers with the
/// same log and directory share one.
static OWN_WITNESSES: LazyLock<Mutex<Vec<String>>> = LazyLock::new(Mutex::default);

/// The processes of one cluster that share a witness directory.
pub(super) struct Host {
    pub(super) registry: Arc<dyn Registry>,
    pub(super) log: LogId,
    /// The path of the witness directory. It is opened for each use, because it may have been
    /// deleted and created again.
    pub(super) path: PathBuf,
    /// Called with each session before it is ended early.
    pub(super) on_exit: Box<dyn Fn(SessionToken) + Send + Sync>,
}

impl Host {
    /// The witnesses among `ids` that belong to other processes on this host.
    pub(super) fn neighbours(&self, ids: &[String]) -> Vec<Witness> {
        let Ok(directory) = WitnessDir::open(&self.path) else {
            return Vec::new();
        };
        let own = OWN_WITNESSES.lock().clone();
        let others = ids.iter().filter(|id| !own.contains(id));
        others.filter_map(|id| directory.find(id)).collect()
    }

    /// Returns the id of this process's witness. Creates one if it has none, or if it was deleted.
    pub(super) fn ensure_own_witness(&self) -> io::Result<String> {
        let directory = WitnessDir::create(&self.path)?;
        if let Some(witness) = self.own_witnesses(&directory).pop() {
            directory.touch(&witness);
            return Ok(witness.id);
        }

        // Each file costs a descriptor for good, and a process may join thousands of clusters.
        let ids = OWN_WITNESSES.lock().clone();
        let latest = ids.iter().rev().find_map(|id| directory.find(id));
        let id = match latest.and_then(|own| directory.link(&own, self.log)) {
            Some(id) => id,
            None => directory.add(self.log)?,
        };
        OWN_WITNESSES.lock().push(id.clone());
        Ok(id)
    }

    pub(super) fn touch_own_witnesses(&self) {
        if let Ok(directory) = WitnessDir::open(&self.path) {
            for witness in self.own_witnesses(&directory) {
                directory.touch(&witness);
            }
        }
    }

    /// Expires the sessions of the processes that have exited, unless another session has expired
    /// recently, and removes the witnesses that are no longer needed.
    pub(super) fn expire_exited(&self) -> Result<(), Error> {
        let Ok(directory) = WitnessDir::open(&self.path) else {
            return Ok(());
        };
        let mut exited = Vec::new();
        for witness in directory.list().into_iter().filter(|it| it.has_exited) {
            if witness.belongs_to(self.log) {
                exited.push(witness);
            } else if witness.age > ABANDONED_AFTER {
                directory.remove(&witness);
            }
        }
        if exited.is_empty() {
            return Ok(());
        }

        // The brake: a request that has killed one broker is retried at the next, and would kill
        // them all within seconds. The list must be newer than the proofs. An older one could miss
        // the expiry that led to these deaths.
        let members = self.registry.members()?;
        let is_brake_on = members.has_expired_session();
        for witness in exited {
            let mut sessions = members.witnesses().filter(|(_, id)| *id == witness.id);
            if is_brake_on && sessions.next().is_some() {
                continue;
            }
            for (session, _) in sessions {
                (self.on_exit)(session);
                self.registry.expire(session)?;
            }
            directory.remove(&witness);
        }
        Ok(())
    }

    /// Returns this process's witness files for this log. There are several if brokers of this
    /// process created theirs at the same moment.
    fn own_witnesses(&self, directory: &WitnessDir) -> Vec<Witness> {
        let ids = OWN_WITNESSES.lock().clone();
        let log = self.log.to_string();
        let of_log = ids.iter().filter(|id| id.starts_with(&log));
        of_log.filter_map(|id| directory.find(id)).collect()
    }
}
