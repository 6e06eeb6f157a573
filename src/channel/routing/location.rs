//! The owner of a key, as a proxy needs it.

use super::outages::NotServed;
use crate::channel::runtime::core::Core;
use crate::ids::{BrokerId, BundleId, Fence, Namespace};
use crate::pending::Pending;
use crate::protocol::Answer;
use crate::state::{Row, State};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The broker that serves a key, and where it listens. Returned by
/// [`Channel::find_owner`](crate::Channel::find_owner).
#[derive(Clone)]
pub struct Location {
    core: Arc<Core>,
    bundle: BundleId,
    fence: Fence,
    broker: BrokerId,
    address: Arc<str>,
}

impl Location {
    /// Reads the table. The error also says when it is worth asking again.
    pub(crate) fn find(
        core: &Arc<Core>,
        namespace: &Namespace,
        key: u32,
    ) -> Result<Self, (NotServed, Duration)> {
        if !core.is_running() {
            return Err((NotServed::Closed, Duration::MAX));
        }
        let protocol = core.protocol.read();
        let found = protocol.table().at_key(namespace, key);
        if let Some(((bundle, row), members)) = found.zip(protocol.members())
            && let Some(Answer::Served { bundle, broker }) = core.served_at(&protocol, bundle)
        {
            return Ok(Self {
                core: Arc::clone(core),
                bundle,
                fence: row.fence,
                address: members.address_of(&broker).into(),
                broker,
            });
        }
        Err(core.outages.reason(core.clock.now(), &protocol, found))
    }

    /// The owner's name.
    #[must_use]
    pub const fn broker(&self) -> &BrokerId {
        &self.broker
    }

    /// The owner's [address](crate::channel::Builder::address), or its name if it has set none.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Completes when this ownership ends: the owner begins to release the bundle, another broker
    /// takes it over, or it is split or merged. An owner that hangs is replaced when its session
    /// expires. [Abandoned](crate::pending::Abandoned) if the channel ends first.
    ///
    /// The wait costs nothing when other bundles change, and dropping the result ends it.
    pub fn moved(&self) -> Pending<()> {
        let fence = self.fence;
        let is_same = move |row: &Row| {
            row.fence == fence && matches!(row.record.state(), State::Owned | State::Splitting)
        };
        let has_moved = move |row: Option<&Row>| !row.is_some_and(is_same);
        self.core.wait_until(&self.bundle, has_moved, |_| ())
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Location")
            .field("bundle", &self.bundle)
            .field("broker", &self.broker)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}
