//! A broker in one of its sessions.

use super::{BrokerId, SessionToken};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A broker and one of its sessions: its stable name and the session token.
///
/// Two sessions of one broker are two different holders. The later one takes over what the earlier
/// one held, and entries of the earlier one are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Holder<Broker = BrokerId> {
    /// The stable name of the broker.
    pub broker: Broker,
    /// The token of the session.
    pub session: SessionToken,
}

impl Holder {
    /// Creates the holder that identifies one session of a broker.
    #[must_use]
    pub fn new(broker: BrokerId, session: SessionToken) -> Self {
        Self { broker, session }
    }
}

impl<Broker> Holder<Broker> {
    /// Returns a holder with the same session, with the broker's name replaced by the result of
    /// `name`.
    pub(crate) fn map<'a, Other>(
        &'a self,
        name: impl FnOnce(&'a Broker) -> Other,
    ) -> Holder<Other> {
        Holder {
            broker: name(&self.broker),
            session: self.session,
        }
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.broker, self.session)
    }
}
