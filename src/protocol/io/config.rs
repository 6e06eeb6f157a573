//! The timeouts, limits and constraints of a broker.

use crate::clock::Tick;
use crate::ids::{BundleId, Namespace};
use crate::log::SessionEnd;
use crate::planner::Constraints;
use crate::state::PARTS_MAX;
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest allowed lease. A longer one would overflow the clock.
const SESSION_TTL_MAX: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

/// The timeouts, limits and constraints of a broker. Use the same values for all brokers of a
/// cluster.
///
/// Change the fields of `Config::default()`, and pass it to
/// [`Builder::config`](crate::channel::Builder::config).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The greatest difference between the rates of two clocks, as a fraction. Default: 0.01.
    pub drift: f64,
    /// How long a takeover waits beyond a whole lease, if the former owner may not know that its
    /// session has ended. Default: 500 ms.
    pub takeover_margin: Duration,
    /// How long a takeover waits for writes in flight after a session has expired or was closed.
    /// Default: 100 ms.
    pub expiry_margin: Duration,
    /// An extra delay before a takeover, during which the leader waits for the dead broker to come
    /// back. A bundle whose release or split had already begun does not wait. Default: 0 s.
    pub reclaim_grace: Duration,
    /// The interval of the leader's periodic cleanup. Default: 60 s.
    pub monitor_interval: Duration,
    /// How long a bundle may stay assigned to a broker that does not confirm it, before the leader
    /// reassigns it. Also how long a broker may fail to use the log before it resigns and is no
    /// longer ready, and how long the leader waits for late owners after an outage of the registry.
    /// Default: 30 s.
    #[doc(alias = "assignment_timeout")]
    pub in_flight_limit: Duration,
    /// How long a bundle stays in the table after it was split or merged. Default: 3600 s.
    pub tombstone_delay: Duration,
    /// The timeout of `acquire`, `release` and `split`, from the call or from the last
    /// [progress report](crate::Completion::progress). After it the hook is overdue, and its bundle goes
    /// to another broker. The timeout of a `release` also restarts when an earlier one ends, because
    /// it may be queued behind that one. Default: 60 s.
    #[doc(alias = "hook_timeout")]
    pub hook_limit: Duration,
    /// How long a transfer, split or merge may be prepared before the owner cancels it. Also the
    /// longest time for which wake-ups keep an async hook from becoming overdue. Default: 3600 s.
    #[doc(alias = "prepare_timeout")]
    pub prepare_limit: Duration,
    /// How many transfers are prepared at once in the whole cluster, whether the balancer, a drain
    /// or a command began them. Further offers wait in log order, while their owners serve.
    /// Default: no limit.
    pub cluster_prepares_max: usize,
    /// How many `prepare` hooks run at once on this broker. Others wait, while their bundles are
    /// still served. Default: 8.
    pub prepares_max: usize,
    /// How many `acquire`, `release` and `split` hooks run at once on this broker, not counting
    /// overdue ones. Others wait, and their keys may be unserved meanwhile. Default: no limit.
    pub hooks_max: usize,
    /// How long `release` waits for requests in flight, that is for the last
    /// [`Served`](crate::Served) of the bundle to be dropped. A job gets the same time to finish
    /// its current item. At most half of [`hook_limit`](Self::hook_limit) is used. Default: 1 s.
    pub request_grace: Duration,
    /// The default timeout of lookups. Default: 30 s.
    #[doc(alias = "lookup_timeout")]
    pub lookup_limit: Duration,
    /// The default timeout of commands. Default: 60 s.
    #[doc(alias = "command_timeout")]
    pub command_limit: Duration,
    /// The delay before a retry, and the unit of all backoffs. Default: 1 s.
    pub retry_interval: Duration,
    /// How many forced changes, such as takeovers, the leader has in flight at once. Default:
    /// 10,000.
    pub overrides_max: usize,
    /// How many lookups and commands may wait at once. The broker refuses more. Default: 100,000.
    pub waiting_max: usize,
    /// The time that [`close`](crate::Channel::close) keeps for releasing the bundles that it could
    /// not hand over, and for ending the session. Also how long a forced command waits for
    /// `release`. Default: 2 s.
    pub close_reserve: Duration,
    /// The time to live of a session's lease. A channel ignores this field and uses the registry's
    /// value, so set it in the engine's `Options`. Default: 10 s.
    pub session_ttl: Duration,
    /// How long a broker keeps serving its open bundles after its lease has run out without an
    /// answer from the registry. Default: 0 s.
    ///
    /// **Any other value gives up exclusive ownership.** A broker cannot tell an outage of the
    /// engine from being cut off alone, so another one may serve the same keys meanwhile, and only
    /// [fencing](crate::Fence) protects the data. Leave it at 0 if you acknowledge writes before
    /// they are stored, must never answer from a stale cache, or have side effects that are not
    /// fenced.
    ///
    /// The broker stops earlier if it learns that its session has ended or that a bundle has moved,
    /// or if storage [rejects a fencing token](crate::Served::fence_rejected). Until it stops,
    /// routes name it, its jobs run, and [`lost`](crate::Served::lost) does not complete. But it is
    /// not [ready](crate::Channel::is_ready), and accepts no commands. Brokers may use different
    /// values.
    pub serve_in_doubt: Duration,
    /// If set, a lookup in a missing namespace creates it with this many equal bundles. Otherwise
    /// the lookup is refused. Default: `None`.
    pub bundles_on_demand: Option<u32>,
    /// Which broker may have which bundle, until [`constrain`](crate::Channel::constrain) replaces
    /// it. Placement and balancing obey it, and commands that violate it are refused. The broker
    /// also declines forbidden bundles from members that do not serve their namespace, such as
    /// gateways. Default: [`Constraints::default()`], with which any broker may have any bundle.
    pub constraints: Constraints,
    /// Namespaces that the others depend on. Their bundles are taken over and handed over last.
    /// Default: `pulsar/system`.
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
            prepares_max: 8,
            hooks_max: usize::MAX,
            request_grace: Duration::from_secs(1),
            lookup_limit: Duration::from_secs(30),
            command_limit: Duration::from_secs(60),
            retry_interval: Duration::from_secs(1),
            overrides_max: 10_000,
            waiting_max: 100_000,
            close_reserve: Duration::from_secs(2),
            session_ttl: Duration::from_secs(10),
            serve_in_doubt: Duration::ZERO,
            bundles_on_demand: None,
            system_namespaces: constraints.excluded_namespaces.clone(),
            constraints,
        }
    }
}

impl Config {
    /// Returns how long a broker may serve after it sent the last accepted heartbeat. This is
    /// shorter than the lease, because the broker's clock may be slow.
    #[doc(alias = "lease_duration")]
    #[must_use]
    pub fn certain_for(&self) -> Duration {
        self.session_ttl.mul_f64((1.0 - self.drift).max(0.0))
    }

    /// Returns how long the leader waits between seeing a session dead and taking over its bundles,
    /// if the owner may not know that its session has ended. The delay allows for a fast clock on
    /// the leader.
    #[must_use]
    pub fn takeover_delay(&self) -> Duration {
        self.session_ttl
            .mul_f64(1.0 + self.drift.max(0.0))
            .saturating_add(self.takeover_margin)
    }

    /// Returns how long a takeover waits after the leader has seen a session end for the reason
    /// `end`.
    #[must_use]
    pub fn takeover_delay_after(&self, end: SessionEnd) -> Duration {
        if end.proves_silence() {
            self.expiry_margin
        } else {
            self.takeover_delay()
        }
    }

    /// Returns how often a broker renews its session and lists the members: three times in a
    /// session's [time to live](Self::session_ttl).
    #[must_use]
    pub fn renew_interval(&self) -> Duration {
        self.session_ttl / 3
    }

    /// Returns the longest wait for more brokers after the first one has joined a restarted
    /// cluster. Without this limit, a broker in a crash loop would extend the wait forever.
    pub(crate) const fn restart_wait_max(&self) -> Duration {
        self.retry_interval.saturating_mul(10)
    }

    /// Returns the name of the first invalid field and a description of its valid values, or `None`
    /// if all fields are valid.
    pub(crate) fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        let positive = [
            ("monitor_interval", self.monitor_interval.is_zero()),
            ("in_flight_limit", self.in_flight_limit.is_zero()),
            ("hook_limit", self.hook_limit.is_zero()),
            ("prepare_limit", self.prepare_limit.is_zero()),
            ("prepares_max", self.prepares_max == 0),
            ("hooks_max", self.hooks_max == 0),
            ("retry_interval", self.retry_interval.is_zero()),
            ("overrides_max", self.overrides_max == 0),
            ("waiting_max", self.waiting_max == 0),
            ("session_ttl", self.session_ttl.is_zero()),
        ];
        if let Some((field, _)) = positive.into_iter().find(|(_, is_zero)| *is_zero) {
            return Some((field, "greater than zero"));
        }
        if !(0.0..1.0).contains(&self.drift) {
            return Some(("drift", "at least 0 and less than 1"));
        }
        if self.session_ttl > SESSION_TTL_MAX {
            return Some(("session_ttl", "at most 100 years"));
        }
        let is_too_many = |parts: u32| parts as usize > PARTS_MAX;
        self.bundles_on_demand
            .is_some_and(is_too_many)
            .then_some(("bundles_on_demand", "at most 65536"))
    }

    /// How long `release` waits for requests. The hook itself needs the rest of its timeout.
    pub(crate) fn effective_grace(&self) -> Duration {
        self.request_grace.min(self.hook_limit / 2)
    }

    /// Returns the deadline for confirming an assignment that arrived at `since`. At that time the
    /// broker confirms even if it does not serve the bundle yet, so that the leader does not
    /// reassign it.
    pub(crate) fn confirm_at(&self, since: Tick) -> Tick {
        since.after(self.in_flight_limit / 2)
    }

    /// Returns how long a bundle waits for the next attempt to open it, after `attempts` failed
    /// ones. The second attempt follows at once, because one broken broker is the common case. The
    /// longest backoff ends before the leader would reassign the bundle, provided that
    /// `retry_interval` is shorter than `in_flight_limit`.
    pub(crate) fn backoff(&self, attempts: u32) -> Duration {
        let retry = self.retry_interval;
        let longest = (self.in_flight_limit / 2).clamp(retry, retry.saturating_mul(20));
        doubled(retry / 8, attempts, 8).min(longest)
    }

    /// Returns a bundle's backoff after `crashes` brokers have died while opening it. The backoff
    /// is a multiple of the session TTL, because each crash interrupts the broker's other bundles
    /// for about that long.
    pub(crate) fn crash_backoff(&self, crashes: u32) -> Duration {
        doubled(self.session_ttl, crashes, 5)
    }

    /// Whether the bundle is of a [system namespace](Self::system_namespaces).
    pub(crate) fn is_system(&self, bundle: &BundleId) -> bool {
        self.system_namespaces.contains(bundle.namespace())
    }
}

/// Returns an exponential backoff: zero after the first failure, `first` after the second, and then
/// twice as long each time, up to `doublings_max` times.
fn doubled(first: Duration, failures: u32, doublings_max: u32) -> Duration {
    let doublings = failures.checked_sub(2);
    doublings.map_or(Duration::ZERO, |count| {
        first.saturating_mul(1 << count.min(doublings_max))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The owner that lost its session may have the slowest clock that the bound on drift allows,
    /// and the leader the fastest: the owner must still stop serving before the leader takes over.
    #[test]
    fn owner_stops_before_the_takeover_within_the_drift_bound() {
        for drift in [0.0, 0.001, 0.01, 0.1, 0.5] {
            let config = Config {
                drift,
                ..Config::default()
            };
            // The real time that passes while each clock measures its interval.
            let silent_after = config.certain_for().div_f64(1.0 - drift);
            let taken_after = config.takeover_delay().div_f64(1.0 + drift);
            let nanosecond = Duration::from_nanos(1);
            assert!(silent_after <= config.session_ttl + nanosecond, "{drift}");
            assert!(taken_after > config.session_ttl + nanosecond, "{drift}");
        }
    }
}
