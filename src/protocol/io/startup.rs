//! The settings that are fixed when a broker's process starts.

use crate::registry::Registration;
use crate::state::RULES_VERSION;

/// Settings of one process, as opposed to the [`Config`](crate::protocol::Config) that a cluster
/// shares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Startup {
    /// The protocol version that the broker announces to the other members.
    pub(crate) rules: u32,
    /// The newest protocol version that the broker can read. Only a simulated older broker reads
    /// less than the library.
    pub(crate) rules_read: u32,
    /// Whether a supervisor guarantees that all earlier processes with this name have exited.
    pub(crate) replaces_predecessor: bool,
    pub(crate) behavior: Behavior,
    /// Whether the member is a guest, which owns no bundles and only sends requests.
    pub(crate) is_guest: bool,
    /// Whether the broker has a handler that may flush the writes of requests in `release`.
    pub(crate) caches_writes: bool,
    /// Whether an unanswered registration is repeated after a timeout. This is needed for drivers
    /// outside the library, which do not guarantee an answer.
    pub(crate) may_lose_answers: bool,
}

/// The behaviors that differ between `Channel::join` and the constructors of earlier releases.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Behavior {
    /// Whether a bundle that no broker can take waits for one. Otherwise it becomes free.
    pub(crate) keeps_bundles_wanted: bool,
    /// Whether a drained broker takes the bundles that no other broker can serve. Otherwise it
    /// stays empty.
    pub(crate) serves_as_last_resort: bool,
    /// Whether the broker cancels async hooks that are overdue.
    pub(crate) cancels_overdue_hooks: bool,
    /// Whether the broker's commands fail if they have moved a bundle before its `release` had
    /// ended.
    pub(crate) reports_unfinished_releases: bool,
    /// Whether the broker checks incoming bundles against its constraints. Otherwise those bind
    /// only its own choices.
    pub(crate) declines_forbidden_bundles: bool,
    /// Whether the broker, as leader, waits for more brokers to join before it assigns bundles to
    /// the first broker of a namespace.
    pub(crate) waits_after_restart: bool,
    /// Whether the broker uses a witness file for fast failover without being configured to.
    pub(crate) has_witness_by_default: bool,
}

impl Behavior {
    /// The behavior of a broker that is started with `Channel::join`.
    pub(crate) const CURRENT: Self = Self {
        keeps_bundles_wanted: true,
        serves_as_last_resort: true,
        cancels_overdue_hooks: true,
        reports_unfinished_releases: true,
        declines_forbidden_bundles: true,
        waits_after_restart: true,
        has_witness_by_default: true,
    };
}

impl Default for Startup {
    fn default() -> Self {
        Self {
            rules: 1,
            rules_read: RULES_VERSION,
            replaces_predecessor: false,
            behavior: Behavior::CURRENT,
            is_guest: false,
            caches_writes: false,
            may_lose_answers: false,
        }
    }
}

impl Startup {
    pub(crate) const fn registration(&self) -> Registration {
        Registration::knowing(self.rules)
    }
}
