//! The names of [signals](crate::protocol::signals). They are stored; keep them stable.

use crate::ids::{BrokerId, Namespace, SessionToken};
use crate::log::Members;
use crate::state::{FORGET_SESSIONS, Phase, View};
use crate::table::{Destination, Table};
use std::sync::LazyLock;

/// The tenant of all signals.
const TENANT: &str = "deedbook-signals";

/// The signal that balancing is off: while this namespace exists, leaders begin no round.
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

/// The signal that ends the drain of a broker: it may get bundles again. Its author removes
/// it afterwards. None if the name of the broker is too long for one.
#[must_use]
pub fn end_of_drain(broker: &BrokerId) -> Option<Namespace> {
    to_broker("undrain", broker)
}

/// The signal that asks a broker whether its constraints allow it to be drained. It answers in its
/// health report.
#[doc(hidden)]
#[must_use]
pub fn drain_check(broker: &BrokerId) -> Option<Namespace> {
    to_broker("check-drain", broker)
}

/// A signal about one session. The leader removes it when the session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionSignal {
    /// The session's drain has ended. The registry cannot remove its mark, so this overrides it.
    Undrained,
    /// The session is drained, but serves what no other broker can. Closing brokers and guests have
    /// the same mark in the registry, and do not set this.
    Standby,
    /// The table has forgotten the authors of the sessions up to this one.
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

/// Corrects a member list of the registry, in which a session stays marked as draining after its
/// drain has ended.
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

/// The name of [`Destination::Probe`].
#[doc(hidden)]
#[must_use]
pub fn probe() -> &'static BrokerId {
    static NAME: LazyLock<BrokerId> = LazyLock::new(|| Destination::Probe.name());
    &NAME
}

/// Whether a namespace is a signal.
#[must_use]
pub fn is_signal(namespace: &Namespace) -> bool {
    namespace.is_signal()
}

impl Namespace {
    /// Whether this is a signal to the brokers, which has no bundles.
    #[inline]
    pub(crate) fn is_signal(&self) -> bool {
        self.as_str().starts_with("deedbook-signals/")
    }
}
