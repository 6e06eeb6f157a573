//! The registry for a process that takes part in a cluster, but owns nothing in it.

use super::{Error, Registration, Registry};
use crate::ids::{BrokerId, Epoch, SessionToken};
use crate::log::{Members, Metadata};
use std::sync::Arc;
use std::time::Duration;

/// A registry for a guest: a process that only sends requests to a cluster, such as an admin tool.
/// A [`Channel`](crate::channel::Channel) with this registry never owns a bundle and never becomes
/// the leader. It can still look up owners, subscribe, and issue every command.
///
/// [`Channel::guest`](crate::Channel::guest) uses this registry. Give each guest a unique name that
/// no broker uses.
#[derive(Clone, Debug)]
pub struct GuestRegistry(Arc<dyn Registry>);

impl GuestRegistry {
    /// Wraps a registry for use by a guest.
    #[must_use]
    pub fn new(registry: Arc<dyn Registry>) -> Self {
        Self(registry)
    }
}

impl Registry for GuestRegistry {
    fn ttl(&self) -> Duration {
        self.0.ttl()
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
        let mut metadata = Metadata::parse(metadata);
        metadata.is_guest = true;
        // A guest has no bundles, so nothing is gained by ending its session early.
        metadata.witness = None;
        self.0
            .register_with_metadata(broker, registration.as_guest(), &metadata.to_string())
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        self.0.renew(session)
    }

    fn members(&self) -> Result<Members, Error> {
        self.0.members()
    }

    /// Always `None`: a guest does not lead.
    fn campaign(&self, _: SessionToken) -> Result<Option<Epoch>, Error> {
        Ok(None)
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        self.0.drain(session)
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.0.resign(epoch)
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        self.0.leave(session)
    }

    fn expire(&self, session: SessionToken) -> Result<(), Error> {
        self.0.expire(session)
    }
}
