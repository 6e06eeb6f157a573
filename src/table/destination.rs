//! Where a bundle is going: to a broker, or to one of the reserved names.
//!
//! The log stores a destination as a broker name. No member has a reserved name, so a release that
//! does not know one treats it as a dead broker. The names are stored; keep them stable.

use crate::ids::BrokerId;
use std::fmt;
use std::sync::LazyLock;

const PREFIX: &str = "deedbook-signals:";

/// The meaning of the destination of a record or an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Destination<'a> {
    /// The bundle is going to this real broker.
    Broker(&'a BrokerId),
    /// The offer is a probe, which moves nothing. The owner withdraws the probe as soon as it
    /// serves the bundle, which tells other brokers that the owner's hooks have ended.
    Probe,
    /// The offer is a probe that the owner sends itself when it confirms the bundle before
    /// `acquire` has ended. If the owner dies before it withdraws the probe, the bundle may have
    /// caused the crash.
    Opening,
    /// The bundle must be served, and waits for the leader to choose a broker.
    Unassigned {
        /// How many brokers in a row have died while they were opening the bundle.
        crashes: u32,
    },
    /// An operator keeps the bundle out of service.
    Suspended,
}

impl<'a> Destination<'a> {
    /// The destination of a bundle that waits for the leader and has crashed no broker, so that no
    /// backoff applies.
    pub const UNASSIGNED: Self = Self::Unassigned { crashes: 0 };

    /// Decodes a stored destination.
    #[must_use]
    #[inline]
    pub fn from_name(name: &'a BrokerId) -> Self {
        match name.as_str().strip_prefix(PREFIX) {
            None => Self::Broker(name),
            Some("probe") => Self::Probe,
            Some("opening") => Self::Opening,
            Some("suspended") => Self::Suspended,
            // A name from a later release also reads as unassigned, so the bundle gets an owner.
            Some(other) => {
                let crashes = other.strip_prefix("unassigned-");
                let crashes = crashes.and_then(|count| count.parse().ok()).unwrap_or(0);
                Self::Unassigned { crashes }
            }
        }
    }

    /// Returns the broker name, real or reserved, under which the log stores this destination.
    #[must_use]
    pub fn name(self) -> BrokerId {
        // A shutdown of the whole cluster needs this name for every bundle.
        static UNASSIGNED: LazyLock<BrokerId> = LazyLock::new(|| reserved("unassigned"));
        match self {
            Self::Broker(broker) => broker.clone(),
            Self::Probe => reserved("probe"),
            Self::Opening => reserved("opening"),
            Self::Unassigned { crashes: 0 } => UNASSIGNED.clone(),
            Self::Unassigned { crashes } => reserved(&format!("unassigned-{crashes}")),
            Self::Suspended => reserved("suspended"),
        }
    }

    /// Returns whether the destination marks a probe: an offer that the owner withdraws once it
    /// serves the bundle.
    #[must_use]
    pub const fn is_probe(self) -> bool {
        matches!(self, Self::Probe | Self::Opening)
    }

    /// Returns the broker that this destination names, or `None` for a reserved name such as that
    /// of a probe or a suspension.
    #[must_use]
    pub const fn broker(self) -> Option<&'a BrokerId> {
        match self {
            Self::Broker(broker) => Some(broker),
            _ => None,
        }
    }
}

fn reserved(name: &str) -> BrokerId {
    BrokerId::new(format!("{PREFIX}{name}")).expect("reserved names are valid")
}

impl fmt::Display for Destination<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(broker) => broker.fmt(f),
            Self::Probe | Self::Opening => f.write_str("(probe)"),
            Self::Unassigned { .. } => f.write_str("(no broker yet)"),
            Self::Suspended => f.write_str("(out of service)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_names_are_stable() {
        for (name, destination) in [
            ("deedbook-signals:probe", Destination::Probe),
            ("deedbook-signals:opening", Destination::Opening),
            ("deedbook-signals:unassigned", Destination::UNASSIGNED),
            (
                "deedbook-signals:unassigned-12",
                Destination::Unassigned { crashes: 12 },
            ),
            ("deedbook-signals:suspended", Destination::Suspended),
        ] {
            let name = BrokerId::new(name).unwrap();
            assert_eq!(Destination::from_name(&name), destination);
            assert_eq!(destination.name(), name);
        }
        let broker = BrokerId::new("probe:8080").unwrap();
        assert_eq!(Destination::from_name(&broker).broker(), Some(&broker));
    }
}
