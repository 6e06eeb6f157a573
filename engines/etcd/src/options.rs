//! How to reach etcd, and how long to wait for it.

use crate::tls::Tls;
use deedbook::ids::Position;
use std::fmt;
use std::time::Duration;

/// The options of a connection to a cluster.
///
/// # Examples
///
/// ```
/// use deedbook_etcd::Options;
/// use std::time::Duration;
///
/// let options = Options::default()
///     .prefix("brokers/eu-1/")
///     .user("deedbook", "secret")
///     .session_ttl(Duration::from_secs(15));
/// ```
#[derive(Clone)]
pub struct Options {
    pub(crate) prefix: String,
    pub(crate) user: Option<(String, String)>,
    pub(crate) tls: Option<Tls>,
    pub(crate) session_ttl: Duration,
    pub(crate) load_ttl: Duration,
    pub(crate) timeout: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) connect_wait: Duration,
    pub(crate) may_create: bool,
    pub(crate) begins_after: Position,
    pub(crate) compacts_etcd: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            prefix: "deedbook/".to_owned(),
            user: None,
            tls: None,
            session_ttl: Duration::from_secs(10),
            load_ttl: Duration::from_secs(180),
            timeout: Duration::from_secs(5),
            attempt_timeout: Duration::from_secs(1),
            connect_wait: Duration::ZERO,
            may_create: true,
            begins_after: Position::ZERO,
            compacts_etcd: false,
        }
    }
}

impl Options {
    /// Sets the prefix of all keys of the cluster. Each cluster on the same etcd needs its own.
    /// Default: `deedbook/`.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets the etcd user, which needs read and write permission for the prefix. It may be set
    /// while authentication is disabled. Default: none.
    #[must_use]
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.user = Some((name.into(), password.into()));
        self
    }

    /// Sets the TLS settings for `https://` endpoints. Default: none, so the system's root
    /// certificates are used.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets how long a broker's session lasts without a heartbeat. The value is rounded up to whole
    /// seconds, and is at least 2 s. It should be longer than an election in etcd. Use the same
    /// value for all brokers of a cluster. Default: 10 s.
    #[must_use]
    pub fn session_ttl(mut self, ttl: Duration) -> Self {
        self.session_ttl = Duration::from_secs(ceil_seconds(ttl.max(SESSION_TTL_MIN)));
        self
    }

    /// Sets how long etcd keeps a broker's last load report. Default: 3 min, which is also how long
    /// the balancer uses a report.
    #[must_use]
    pub fn load_ttl(mut self, ttl: Duration) -> Self {
        self.load_ttl = ttl;
        self
    }

    /// Sets how long a request may take over all its attempts. After a timeout, the outcome of the
    /// request is unknown. Default: 5 s.
    ///
    /// Large reads, such as those of a snapshot, get ten times this timeout and ten times the
    /// [`attempt_timeout`](Self::attempt_timeout). A login continues in the background for up to
    /// ten times this timeout.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets how long to wait for one server before also trying the next. The first response counts.
    /// The value is limited to a quarter of [`session_ttl`](Self::session_ttl) and half of
    /// [`timeout`](Self::timeout). For requests and logins, it then doubles each time that all
    /// servers have been tried. Default: 1 s.
    #[must_use]
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt_timeout = timeout;
        self
    }

    /// Sets how long connecting keeps retrying while no server answers, for a broker that may start
    /// while etcd restarts. Errors that waiting cannot fix, such as a wrong password, are returned
    /// at once. Default: 0 s, so there is no retry.
    #[must_use]
    pub fn wait_for_servers(mut self, timeout: Duration) -> Self {
        self.connect_wait = timeout;
        self
    }

    /// Makes connecting fail if there is no cluster under the prefix, instead of creating one.
    /// Default: off.
    #[must_use]
    pub fn existing(mut self) -> Self {
        self.may_create = false;
        self
    }

    /// Makes all positions of the log greater than `position`, if this connection creates the log.
    /// Use it for a log that continues another one. Default: 0.
    #[must_use]
    pub fn begin_after(mut self, position: Position) -> Self {
        self.begins_after = position;
        self
    }

    /// Compacts the history of etcd after each trim, which a leader does at least every
    /// [`interval_max`](deedbook::compactor::Policy::interval_max). Use it only on a dedicated
    /// etcd: other applications may still need their history. Default: off, which relies on etcd's
    /// auto-compaction.
    ///
    /// With authentication, recent versions of etcd allow this only to the role `root`. Without
    /// that role, the first trim reports the refusal, and the log is still trimmed.
    #[must_use]
    pub fn compact_etcd(mut self) -> Self {
        self.compacts_etcd = true;
        self
    }
}

/// The shortest session that etcd accepts with its default election timeout.
pub(crate) const SESSION_TTL_MIN: Duration = Duration::from_secs(2);

/// Rounds a duration up to whole seconds, the unit of etcd's leases.
pub(crate) fn ceil_seconds(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Leaves out passwords and keys, which do not belong in logs.
        f.debug_struct("Options")
            .field("prefix", &self.prefix)
            .field("user", &self.user.as_ref().map(|(name, _)| name))
            .field("tls", &self.tls.is_some())
            .field("session_ttl", &self.session_ttl)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}
