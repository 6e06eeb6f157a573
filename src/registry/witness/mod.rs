//! Ends a session early if the kernel proves that its process has exited
//! ([Failover](crate::guide::failures#failover)).
//!
//! Every failure in this module has the same result: the session ends with its lease.
//!
//! The *brake* prevents a cascade of crashes: no session is ended early while the member list shows
//! an expired one. The brake has these limits:
//!
//! - Sessions that are found dead together end together. Of two processes that die a moment apart,
//!   the second may have to wait for its lease.
//! - etcd keeps only the last end for each broker name. So the brake ends sooner there if the crashed
//!   broker restarts and then closes gracefully.
//! - The end of a guest, such as a gateway or an interrupted command, does not apply the brake.

mod host;
mod watcher;

use super::{Error, Registration, Registry};
use crate::ids::{BrokerId, Epoch, LogId, SessionToken};
use crate::log::{Members, Metadata};
use host::Host;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use watcher::Watcher;

/// A registry wrapper that ends the sessions of exited processes on this host early. It announces
/// this process's witness, a file that stays locked until the process exits, and watches those of
/// others.
pub(crate) struct WitnessRegistry {
    host: Arc<Host>,
    watcher: Watcher,
    report: Report,
}

/// A callback that is called at each registration, with the reason if the session has no witness.
type Report = Box<dyn Fn(Option<&io::Error>) + Send + Sync>;

impl WitnessRegistry {
    /// Wraps `registry`, and starts the thread that watches the witness files in `path`. Fails if
    /// the watcher's thread cannot be spawned.
    pub(crate) fn start(
        registry: Arc<dyn Registry>,
        log: LogId,
        path: PathBuf,
        report: impl Fn(Option<&io::Error>) + Send + Sync + 'static,
        on_exit: impl Fn(SessionToken) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let host = Arc::new(Host {
            registry,
            log,
            // The application may change its working directory.
            path: std::path::absolute(&path).unwrap_or(path),
            on_exit: Box::new(on_exit),
        });
        Ok(Self {
            watcher: Watcher::start(Arc::clone(&host))?,
            host,
            report: Box::new(report),
        })
    }

    fn add_witness(&self, metadata: &str) -> io::Result<String> {
        let mut metadata = Metadata::parse(metadata);
        metadata.witness = Some(self.host.ensure_own_witness()?);
        let text = metadata.to_string();
        if text.len() > Metadata::BYTES_MAX {
            let reason = "the names given to `serves` leave no room in the session's metadata";
            return Err(io::Error::other(reason));
        }
        Ok(text)
    }
}

impl fmt::Debug for WitnessRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WitnessRegistry")
            .field("registry", &self.host.registry)
            .field("path", &self.host.path)
            .finish_non_exhaustive()
    }
}

impl Registry for WitnessRegistry {
    fn ttl(&self) -> Duration {
        self.host.registry.ttl()
    }

    fn register(&self, broker: &BrokerId) -> Result<SessionToken, Error> {
        self.register_with(broker, Registration::default())
    }

    fn register_with(
        &self,
        broker: &BrokerId,
        registration: Registration,
    ) -> Result<SessionToken, Error> {
        self.register_with_metadata(broker, registration, "")
    }

    fn register_with_metadata(
        &self,
        broker: &BrokerId,
        registration: Registration,
        metadata: &str,
    ) -> Result<SessionToken, Error> {
        // Registering replaces the predecessor's session, which then can no longer end early.
        let _ = self.host.expire_exited();

        let with_witness = self.add_witness(metadata);
        (self.report)(with_witness.as_ref().err());
        let metadata = with_witness.as_deref().unwrap_or(metadata);
        let registry = &self.host.registry;
        registry.register_with_metadata(broker, registration, metadata)
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        self.host.registry.renew(session)
    }

    fn members(&self) -> Result<Members, Error> {
        let members = self.host.registry.members()?;
        self.watcher.watch(&members);
        Ok(members)
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        self.host.registry.campaign(session)
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        self.host.registry.drain(session)
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.host.registry.resign(epoch)
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        self.host.registry.leave(session)
    }

    fn close_session(&self, session: SessionToken) -> Result<(), Error> {
        self.host.registry.close_session(session)
    }

    fn expire(&self, session: SessionToken) -> Result<(), Error> {
        self.host.registry.expire(session)
    }
}
