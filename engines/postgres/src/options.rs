//! Settings that are not part of the address.

use crate::address::Address;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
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
    pub(crate) only_reads: bool,
    pub(crate) startup_timeout: Duration,
    pub(crate) engine_address: Option<Address>,
    pub(crate) password: Option<PasswordSource>,
}

type Password = Result<String, Box<dyn std::error::Error + Send + Sync>>;

type Fetch = dyn Fn() -> Pin<Box<dyn Future<Output = Password> + Send>> + Send + Sync;

/// The application's function that returns the current password.
#[derive(Clone)]
pub(crate) struct PasswordSource(Arc<AssertUnwindSafe<Box<Fetch>>>);

impl PasswordSource {
    pub(crate) async fn fetch(&self) -> Password {
        (self.0.0)().await
    }
}

impl fmt::Debug for PasswordSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordSource")
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            session_ttl: Duration::from_secs(10),
            timeout: Duration::from_secs(5),
            connections: 10,
            may_create: true,
            only_reads: false,
            startup_timeout: Duration::ZERO,
            engine_address: None,
            password: None,
        }
    }
}

impl Options {
    /// Sets how long a broker's session lasts without a heartbeat, in whole milliseconds from 1
    /// second to 1 day. A shorter lease speeds up failover, but tolerates only shorter outages. Use
    /// the same value for all brokers of a cluster. Default: 10 s.
    #[must_use]
    pub fn session_ttl(mut self, ttl: Duration) -> Self {
        let ttl = ttl.clamp(SESSION_TTL_MIN, Duration::from_secs(86_400));
        self.session_ttl = Duration::new(ttl.as_secs(), ttl.subsec_millis() * 1_000_000);
        self
    }

    /// Sets how long to wait for a connection, and for the answer to each call that this crate
    /// makes. A call that takes longer is cancelled, so raise the timeout if connecting or
    /// committing can be slower. Your own statements have no timeout, and are cancelled when you
    /// drop their connection. Default: 5 s.
    ///
    /// A caller that queues for a busy pool fails if no connection is returned for this long. A new
    /// request is refused while the oldest one in its queue has waited for longer.
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the maximum number of connections that a [`FencedStore`](crate::FencedStore) opens for
    /// your statements, at least 1. The store opens up to 4 more for claims, and a few while the
    /// server is silent or after connections have broken. One for your statements and one for
    /// claims stay open. Default: 10.
    #[must_use]
    pub fn connections(mut self, count: u16) -> Self {
        self.connections = usize::from(count.max(1));
        self
    }

    /// Sets how long `connect` keeps trying while the server is unreachable, starting or full. Use
    /// it if the server may be down when a broker starts. Other errors, such as a wrong password,
    /// are returned at once. Default: 0 s, so there is a single attempt.
    #[must_use]
    pub const fn startup_timeout(mut self, timeout: Duration) -> Self {
        self.startup_timeout = timeout;
        self
    }

    /// Sets another address of the same schema, for the log, heartbeats and claims. Use it to
    /// bypass a pooler whose connections your own statements can exhaust. Default: none, so all
    /// connections use the same address.
    #[must_use]
    pub fn engine_address(mut self, address: Address) -> Self {
        self.engine_address = Some(address);
        self
    }

    /// Calls `fetch` for the password of each new connection. Use it for passwords that change,
    /// such as an IAM token or the content of a mounted secret. The result overrides all other
    /// passwords. The function must not block, and its future may run on the engine's own tokio
    /// runtime. Default: none.
    ///
    /// # Examples
    ///
    /// ```
    /// let options = deedbook_postgres::Options::default().password_from(|| async {
    ///     let secret = std::fs::read_to_string("/run/secrets/password")?;
    ///     Ok(secret.trim_end().to_owned())
    /// });
    /// ```
    #[must_use]
    pub fn password_from<F>(mut self, fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, Box<dyn std::error::Error + Send + Sync>>>,
        F: Send + 'static,
    {
        let fetch: Box<Fetch> = Box::new(move || Box::pin(fetch()));
        self.password = Some(PasswordSource(Arc::new(AssertUnwindSafe(fetch))));
        self
    }

    /// Connects only for inspection: nothing is written, and a standby is accepted. The list of
    /// members omits the sessions that are overdue by the server's clock, so it must not decide a
    /// takeover.
    #[doc(hidden)]
    #[must_use]
    pub const fn read_only(mut self) -> Self {
        (self.may_create, self.only_reads) = (false, true);
        self
    }

    /// Makes connecting fail if the schema does not exist, and never creates or upgrades it.
    /// Default: off.
    #[must_use]
    pub const fn existing(mut self) -> Self {
        self.may_create = false;
        self
    }
}
