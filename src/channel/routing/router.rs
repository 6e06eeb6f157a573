//! Knows where requests go: a route, and how it is found.

use super::open_bundles::OpenBundles;
use super::outages::NotServed;
use super::served::Served;
use crate::channel::runtime::core::Core;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::protocol::{Answer, Mine};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Where a request for a topic or a key goes.
pub enum Route<T = ()> {
    /// This broker serves it: the bundle, its fence, and what `acquire` opened for it.
    Here(Served<T>),
    /// Another broker serves it: send the client there.
    Elsewhere {
        /// The other broker.
        broker: BrokerId,
    },
    /// No broker serves it now. An HTTP service answers 503 with `Retry-After`.
    NotYet {
        /// Why.
        why: NotServed,
        /// After what time it is worth asking again.
        retry_after: Duration,
    },
}

impl<T> Clone for Route<T> {
    fn clone(&self) -> Self {
        match self {
            Self::Here(served) => Self::Here(served.clone()),
            Self::Elsewhere { broker } => Self::Elsewhere {
                broker: broker.clone(),
            },
            Self::NotYet { why, retry_after } => Self::NotYet {
                why: why.clone(),
                retry_after: *retry_after,
            },
        }
    }
}

impl<T> PartialEq for Route<T> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Here(one), Self::Here(other)) => one == other,
            (Self::Elsewhere { broker: one }, Self::Elsewhere { broker: other }) => one == other,
            (
                Self::NotYet { why, retry_after },
                Self::NotYet {
                    why: other,
                    retry_after: later,
                },
            ) => (why, retry_after) == (other, later),
            _ => false,
        }
    }
}

impl<T> Eq for Route<T> {}

impl<T> fmt::Debug for Route<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Here(served) => f.debug_tuple("Here").field(served).finish(),
            Self::Elsewhere { broker } => write!(f, "Elsewhere({broker})"),
            Self::NotYet { why, retry_after } => write!(f, "NotYet({why:?}, {retry_after:?})"),
        }
    }
}

impl<T> Route<T> {
    pub(crate) const fn closed() -> Self {
        Self::NotYet {
            why: NotServed::Closed,
            retry_after: Duration::ZERO,
        }
    }
}

/// Knows where requests go.
pub(crate) struct Router<T> {
    pub(crate) core: Arc<Core>,
    pub(crate) open: Arc<OpenBundles<T>>,
}

impl<T> Clone for Router<T> {
    fn clone(&self) -> Self {
        Self {
            core: Arc::clone(&self.core),
            open: Arc::clone(&self.open),
        }
    }
}

impl<T> Router<T> {
    pub(crate) const fn new(core: Arc<Core>, open: Arc<OpenBundles<T>>) -> Self {
        Self { core, open }
    }

    pub(crate) fn route(&self, namespace: &Namespace, key: u32) -> Route<T> {
        let layouts = &self.core.layouts;
        let here = layouts.at_key(namespace, key, |bundle| self.serves(bundle));
        here.map_or_else(|| self.look(namespace, key), Route::Here)
    }

    /// The bundle, if this broker serves it now. Takes no lock.
    pub(crate) fn serves(&self, bundle: &BundleId) -> Option<Served<T>> {
        let served = self.open.find(bundle)?;
        let fence = served.fence();
        (self.core.is_mine(bundle) == Mine::Yes { fence }).then_some(served)
    }

    /// Looks into the table.
    fn look(&self, namespace: &Namespace, key: u32) -> Route<T> {
        let core = &self.core;
        // No change is applied while this is held, so that all that is said belongs together.
        let protocol = core.protocol.read();
        let found = protocol.table().at_key(namespace, key);
        if let Some((bundle, _)) = found {
            if let Some(served) = self.serves(bundle) {
                core.layouts.note(protocol.table(), bundle, key);
                return Route::Here(served);
            }
            if let Some(Answer::Served { broker, .. }) = core.served_at(&protocol, bundle)
                && broker != core.broker
            {
                return Route::Elsewhere { broker };
            }
        }
        if !core.is_running() {
            return Route::closed();
        }
        let (why, retry_after) = core.outages.reason(core.clock.now(), &protocol, found);
        Route::NotYet { why, retry_after }
    }
}
