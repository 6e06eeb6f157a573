//! The times, limits and rules of a broker.

use crate::ids::{BundleId, Namespace};
use crate::log::SessionEnd;
use crate::planner::Constraints;
use std::collections::BTreeSet;
use std::time::Duration;

/// The times, limits and rules of a broker. Use the same for all brokers of a cluster.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// How far two clocks may drift apart, as a share of the measured time. Default: 0.01.
    pub drift: f64,
    /// How long a take-over waits beyond a whole session, if the former owner may not know that its
    /// session is over. Default: 500 ms.
    pub takeover_margin: Duration,
    /// How long a take-over waits after a session has expired or was closed. Its owner is silent by
    /// then; this is for writes that are under way. Default: 100 ms.
    pub expiry_margin: Duration,
    /// How much longer the leader leaves a dead broker its bundles, in case the broker comes back.
    /// Default: 0.
    pub reclaim_grace: Duration,
    /// How often the leader looks for bundles of dead brokers, and cleans up. Default: 60 s.
    pub monitor_interval: Duration,
    /// How long a bundle may stay promised to a broker that does not take it. Default: 30 s.
    pub in_flight_limit: Duration,
    /// How long a bundle stays in the table after its split or merge. Default: 3600 s.
    pub tombstone_delay: Duration,
    /// How long a hook may run without a sign of life. Then the broker gives its bundle up, and
    /// serves the others. Default: 60 s.
    pub hook_limit: Duration,
    /// How long a transfer, a split or a merge may be prepared. Then the owner calls it off.
    /// Default: 3600 s.
    pub prepare_limit: Duration,
    /// How many transfers are prepared at once in the whole cluster, whether the balancer, a drain
    /// or a command began them. Further offers wait in log order, while their owners serve.
    /// Default: no limit.
    pub cluster_prepares_max: usize,
    /// How long a look-up waits if it does not say. Default: 30 s.
    pub lookup_limit: Duration,
    /// How long a command waits if it does not say. Default: 60 s.
    pub command_limit: Duration,
    /// How long the broker waits before it tries again. Default: 1 s.
    pub retry_interval: Duration,
    /// How many forced changes of the leader may be under way at once. Default: 10 000.
    pub overrides_max: usize,
    /// How many look-ups and commands may wait at once. The broker refuses more. Default: 100 000.
    pub waiting_max: usize,
    /// The part of the time for closing that is kept for ending the session. Default: 2 s.
    pub close_reserve: Duration,
    /// How long a session lives without a renewal, as the registry has it. Default: 10 s.
    pub session_ttl: Duration,
    /// Creates a missing namespace when a client locates a key in it, with so many equal bundles.
    /// None refuses such a look-up. Default: none.
    pub bundles_on_demand: Option<u32>,
    /// Which broker may have which bundle, until an [input](super::Input::Constrain) replaces it.
    /// Placement and balancing keep to it, and commands that break it are refused. Default:
    /// [`Constraints::default`], by which any broker may have any bundle.
    pub constraints: Constraints,
    /// Namespaces that other ones need to work. Their bundles are taken over and given away last,
    /// once the same broker has no other bundle left. Default: `pulsar/system`.
    pub system_namespaces: BTreeSet<Namespace>,
}

impl Default for Config {
    fn default() -> Self {
        let constraints = Constraints::default();
        Self {
            drift: 0.01,
            takeover_margin: Duration::from_millis(500),
            expiry_margin: Duration::from_millis(100),
            reclaim_grace: Duration::ZERO,
            monitor_interval: Duration::from_secs(60),
            in_flight_limit: Duration::from_secs(30),
            tombstone_delay: Duration::from_secs(3600),
            hook_limit: Duration::from_secs(60),
            prepare_limit: Duration::from_secs(3600),
            cluster_prepares_max: usize::MAX,
            lookup_limit: Duration::from_secs(30),
            command_limit: Duration::from_secs(60),
            retry_interval: Duration::from_secs(1),
            overrides_max: 10_000,
            waiting_max: 100_000,
            close_reserve: Duration::from_secs(2),
            session_ttl: Duration::from_secs(10),
            bundles_on_demand: None,
            system_namespaces: constraints.excluded_namespaces.clone(),
            constraints,
        }
    }
}

impl Config {
    /// How long a broker may say "mine" after it sent the last accepted renewal. Its clock may be
    /// slow.
    #[must_use]
    pub fn certain_for(&self) -> Duration {
        self.session_ttl.mul_f64((1.0 - self.drift).max(0.0))
    }

    /// How long the leader waits, after it first saw a session dead, before it takes bundles from
    /// it, if the owner may not know of the end. The leader's clock may be fast.
    #[must_use]
    pub fn takeover_delay(&self) -> Duration {
        self.session_ttl.mul_f64(1.0 + self.drift.max(0.0)) + self.takeover_margin
    }

    /// How long a take-over waits after a session was seen to have ended in this way.
    #[must_use]
    pub fn takeover_delay_after(&self, end: SessionEnd) -> Duration {
        if end.proves_silence() {
            self.expiry_margin
        } else {
            self.takeover_delay()
        }
    }

    /// How often a broker renews its session and lists the members: three times in a session's
    /// [time to live](Self::session_ttl).
    #[must_use]
    pub fn renew_interval(&self) -> Duration {
        self.session_ttl / 3
    }

    /// Whether the bundle is of a [system namespace](Self::system_namespaces).
    pub(super) fn is_system(&self, bundle: &BundleId) -> bool {
        self.system_namespaces.contains(bundle.namespace())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The owner that lost its session may have the slowest clock that the bound on drift allows,
    /// and the leader the fastest: still the owner is silent before the leader takes over.
    #[test]
    fn within_the_drift_bound_an_owner_is_silent_before_the_leader_takes_over() {
        for drift in [0.0, 0.001, 0.01, 0.1, 0.5] {
            let config = Config {
                drift,
                ..Config::default()
            };
            // The true time that passes while a clock shows this much.
            let silent_after = config.certain_for().div_f64(1.0 - drift);
            let taken_after = config.takeover_delay().div_f64(1.0 + drift);
            let nanosecond = Duration::from_nanos(1);
            assert!(silent_after <= config.session_ttl + nanosecond, "{drift}");
            assert!(taken_after > config.session_ttl + nanosecond, "{drift}");
        }
    }
}
