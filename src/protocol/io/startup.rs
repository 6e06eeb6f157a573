//! What is fixed when a broker's process starts.

use crate::registry::Registration;
use crate::state::RULES_VERSION;

/// Settings of one process, as opposed to the [`Config`](crate::protocol::Config) that a cluster
/// shares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Startup {
    /// The protocol version that the broker announces to the other members.
    pub(crate) rules: u32,
    /// The newest version that it reads. Only a simulated older broker reads less than the library.
    pub(crate) rules_read: u32,
    /// Whether a supervisor guarantees that all earlier processes with this name have exited.
    pub(crate) replaces_predecessor: bool,
    pub(crate) behavior: Behavior,
    /// Whether it owns nothing, and only sends requests.
    pub(crate) is_guest: bool,
    /// Whether it has a handler that may flush the writes of requests in `release`.
    pub(crate) caches_writes: bool,
    /// Whether its driver may leave a registration unanswered, as one outside the library may.
    pub(crate) may_lose_answers: bool,
}

/// The behaviors in which the ways to start a broker differ.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Behavior {
    /// A bundle that no broker can take waits for one. Otherwise it becomes free.
    pub(crate) keeps_bundles_wanted: bool,
    /// Once drained, it takes the bundles that no other broker can serve. Otherwise it stays empty.
    pub(crate) serves_as_last_resort: bool,
    /// It cancels an async `acquire` or `release` that is overdue.
    pub(crate) cancels_overdue_hooks: bool,
    /// Its commands fail if they have moved a bundle before its `release` had ended.
    pub(crate) reports_unfinished_releases: bool,
    /// It checks incoming bundles against its constraints. Otherwise those bind only its own choices.
    pub(crate) declines_forbidden_bundles: bool,
    /// As the leader, it waits for more brokers when the first one of a namespace appears.
    pub(crate) waits_after_restart: bool,
    /// It uses fast failover without being configured to.
    pub(crate) has_witness_by_default: bool,
}

impl Behavior {
    /// That of `Channel::join`.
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
