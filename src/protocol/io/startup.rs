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
    /// Whether it keeps the promises that `Channel::builder` made before release 0.3.0: a bundle that
    /// no broker can take becomes free, a drained broker stays empty, and no hook is cancelled for
    /// being overdue.
    pub(crate) is_legacy: bool,
    /// Whether it owns nothing, and only sends requests.
    pub(crate) is_guest: bool,
}

impl Default for Startup {
    fn default() -> Self {
        Self {
            rules: 1,
            rules_read: RULES_VERSION,
            replaces_predecessor: false,
            is_legacy: false,
            is_guest: false,
        }
    }
}

impl Startup {
    pub(crate) const fn registration(&self) -> Registration {
        Registration::knowing(self.rules)
    }
}
