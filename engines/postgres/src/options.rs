//! Settings that are not part of the address.

use std::time::Duration;

/// The shortest session TTL.
pub(crate) const SESSION_TTL_MIN: Duration = Duration::from_secs(1);

/// Settings for a [`PostgresCluster`](crate::PostgresCluster) or a
/// [`FencedStore`](crate::FencedStore).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    pub(crate) session_ttl: Duration,
    pub(crate) timeout: Duration,
    pub(crate) connections: usize,
    pub(crate) may_create: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            session_ttl: Duration::from_secs(10),
            timeout: Duration::from_secs(5),
            connections: 10,
            may_create: true,
        }
    }
}

impl Options {
    /// How long a broker's session lives without a heartbeat: whole milliseconds, from 1 second to
    /// 1 day. Use the same value for all brokers of a cluster. Default: 10 seconds.
    #[must_use]
    pub fn session_ttl(mut self, ttl: Duration) -> Self {
        let ttl = ttl.clamp(SESSION_TTL_MIN, Duration::from_secs(86_400));
        self.session_ttl = Duration::new(ttl.as_secs(), ttl.subsec_millis() * 1_000_000);
        self
    }

    /// How long to wait for a connection, and for the answer to each call that this crate makes.
    /// Your own statements have no timeout. Default: 5 seconds.
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The most connections that a [`FencedStore`](crate::FencedStore) opens for your statements, at
    /// least 1. It opens up to 4 more for claims. Default: 10.
    #[must_use]
    pub fn connections(mut self, count: u16) -> Self {
        self.connections = usize::from(count.max(1));
        self
    }

    /// Never creates or upgrades the schema, and fails if it does not exist.
    #[must_use]
    pub const fn existing(mut self) -> Self {
        self.may_create = false;
        self
    }
}
