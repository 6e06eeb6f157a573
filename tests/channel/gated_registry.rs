//! Lets a test block the calls that one broker makes to its registry.

use deedbook::BrokerId;
use deedbook::ids::{Epoch, SessionToken};
use deedbook::log::Members;
use deedbook::registry::{Error, Registration, Registry};
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Call {
    Register,
    Renew,
    List,
}

/// Records calls, and blocks those of some kinds.
#[derive(Debug)]
pub(crate) struct GatedRegistry {
    inner: Arc<dyn Registry>,
    pub(crate) calls: Mutex<Vec<Call>>,
    blocked: Mutex<Vec<Call>>,
    changed: Condvar,
}

impl GatedRegistry {
    pub(crate) fn new(inner: Arc<dyn Registry>) -> Arc<Self> {
        Arc::new(Self {
            inner,
            calls: Mutex::default(),
            blocked: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    /// Blocks these calls, and lets all others continue.
    pub(crate) fn block(&self, calls: &[Call]) {
        *self.blocked.lock() = calls.to_vec();
        self.changed.notify_all();
    }

    fn pass(&self, call: Call) -> &dyn Registry {
        self.calls.lock().push(call);
        self.changed
            .wait_while(&mut self.blocked.lock(), |blocked| blocked.contains(&call));
        &*self.inner
    }
}

impl Registry for GatedRegistry {
    fn ttl(&self) -> Duration {
        self.inner.ttl()
    }

    fn register(&self, broker: &BrokerId) -> Result<SessionToken, Error> {
        self.pass(Call::Register).register(broker)
    }

    // The default would not announce the broker's protocol version, so the cluster would stay at version 1.
    fn register_with(
        &self,
        broker: &BrokerId,
        registration: Registration,
    ) -> Result<SessionToken, Error> {
        self.pass(Call::Register)
            .register_with(broker, registration)
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        self.pass(Call::Renew).renew(session)
    }

    fn members(&self) -> Result<Members, Error> {
        self.pass(Call::List).members()
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        self.inner.campaign(session)
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        self.inner.drain(session)
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.inner.resign(epoch)
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        self.inner.leave(session)
    }
}
