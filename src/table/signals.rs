//! The names of [signals](crate::protocol::signals). They are stored; keep them stable.

use crate::ids::{BrokerId, Namespace, SessionToken};
use crate::log::Members;
use crate::state::{FORGET_SESSIONS, Phase, View};
use crate::table::{Destination, Table};
use std::sync::LazyLock;

/// The reserved tenant of the namespaces that carry signals to the brokers.
const TENANT: &str = "deedbook-signals";

/// Returns the reserved namespace that signals that balancing is off. While it exists, leaders
/// start no balancing round.
#[must_use]
pub fn balancing_off() -> &'static Namespace {
    static NAME: LazyLock<Namespace> = LazyLock::new(|| valid(format!("{TENANT}/balancing-off")));
    &NAME
}

fn valid(name: impl AsRef<str>) -> Namespace {
    Namespace::new(name).expect("the name is valid")
}

/// Whether operators have switched balancing off.
#[must_use]
pub fn is_balancing_off(table: &Table) -> bool {
    table.namespace(balancing_off()) == Some(Phase::Live)
}

/// Returns the reserved namespace that signals the end of `broker`'s drain, after which the broker
/// may get bundles again. Whoever creates the namespace removes it afterwards. Returns `None` if
/// the broker's name is too long to fit into a namespace name.
#[must_use]
pub fn end_of_drain(broker: &BrokerId) -> Option<Namespace> {
    to_broker("undrain", broker)
}

/// Returns the reserved namespace that asks `broker` whether its constraints allow it to be
/// drained, or `None` if its name is too long. The broker answers in its health report.
#[doc(hidden)]
#[must_use]
pub fn drain_check(broker: &BrokerId) -> Option<Namespace> {
    to_broker("check-drain", broker)
}

/// A flag about one session, stored as a reserved namespace. The leader removes it when the session
/// has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionSignal {
    /// The session's drain has ended. The registry cannot remove its draining mark, so this signal
    /// overrides the mark.
    Undrained,
    /// The session is drained, but serves what no other broker can. Closing brokers and guests have
    /// the same draining mark in the registry, and do not set this signal.
    Standby,
    /// All sessions up to the one that the signal names were removed from the table's metadata.
    Forgotten,
}

impl SessionSignal {
    const ALL: [Self; 3] = [Self::Undrained, Self::Standby, Self::Forgotten];

    const fn prefix(self) -> &'static str {
        match self {
            Self::Undrained => "deedbook-signals/undrained-",
            Self::Standby => "deedbook-signals/standby-",
            Self::Forgotten => FORGET_SESSIONS,
        }
    }

    /// The signal that a namespace represents, and its session.
    pub(crate) fn parse(namespace: &Namespace) -> Option<(Self, SessionToken)> {
        Self::ALL.into_iter().find_map(|signal| {
            let token = namespace.as_str().strip_prefix(signal.prefix())?;
            Some((signal, SessionToken::new(token.parse().ok()?)))
        })
    }

    pub(crate) fn namespace(self, session: SessionToken) -> Namespace {
        valid(format!("{}{}", self.prefix(), session.get()))
    }

    pub(crate) fn is_set(self, table: &Table, session: SessionToken) -> bool {
        // Usually no session has the signal, and checking that costs less than building the name.
        table
            .signals()
            .any(|name| name.as_str().starts_with(self.prefix()))
            && table.namespace(&self.namespace(session)) == Some(Phase::Live)
    }
}

/// Clears the draining mark of each member whose drain has ended according to `table`. The registry
/// itself never clears that mark.
#[doc(hidden)]
#[must_use]
pub fn apply_undrains(mut members: Members, table: &Table) -> Members {
    members.retain_draining(|session| !SessionSignal::Undrained.is_set(table, session));
    members
}

fn to_broker(signal: &str, broker: &BrokerId) -> Option<Namespace> {
    let name = broker.as_str().replace('/', "%2F");
    Namespace::new(format!("{TENANT}/{signal}-{name}")).ok()
}

/// Returns the reserved broker name under which [`Destination::Probe`] is stored.
#[doc(hidden)]
#[must_use]
pub fn probe() -> &'static BrokerId {
    static NAME: LazyLock<BrokerId> = LazyLock::new(|| Destination::Probe.name());
    &NAME
}

/// Returns whether `namespace` is a signal: a reserved name that carries a message to the brokers,
/// and has no bundles.
#[must_use]
pub fn is_signal(namespace: &Namespace) -> bool {
    namespace.is_signal()
}

impl Namespace {
    /// Returns whether this namespace is a signal: a reserved name that carries a message to the
    /// brokers, and has no bundles.
    #[inline]
    pub(crate) fn is_signal(&self) -> bool {
        self.as_str().starts_with("deedbook-signals/")
    }
}
