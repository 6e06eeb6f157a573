//! One bundle in the routing table: one thread writes, any may read.

use super::{Hold, Holding};
use crate::ids::{Fence, SessionToken};
use crate::sync::atomic::AtomicU64;
use crate::sync::atomic::Ordering::{Acquire, Release};

/// The encoded value for a bundle that this broker does not hold. All smaller numbers are fencing
/// tokens, which are log positions, and no log gets this far.
const NOT_HELD: u64 = u64::MAX - 2;
const RELEASING: u64 = u64::MAX - 1;
const ACQUIRING: u64 = u64::MAX;

/// An atomic [`Holding`].
#[derive(Debug)]
pub(super) struct Slot {
    session: AtomicU64,
    hold: AtomicU64,
}

impl Clone for Slot {
    fn clone(&self) -> Self {
        Self::new(self.load())
    }
}

impl Slot {
    pub(super) fn new(holding: Holding) -> Self {
        Self {
            session: AtomicU64::new(holding.session.get()),
            hold: AtomicU64::new(encode(holding.hold)),
        }
    }

    /// Publishes a new holding. `session` is written last and read first, so a reader that sees the
    /// new session never sees an earlier value of `hold`.
    pub(super) fn store(&self, holding: Holding) {
        self.hold.store(encode(holding.hold), Release);
        self.session.store(holding.session.get(), Release);
    }

    #[inline]
    pub(super) fn load(&self) -> Holding {
        let session = SessionToken::new(self.session.load(Acquire));
        let hold = match self.hold.load(Acquire) {
            NOT_HELD => None,
            ACQUIRING => Some(Hold::Acquiring),
            RELEASING => Some(Hold::Releasing),
            fence => Some(Hold::Served(Fence::new(fence))),
        };
        Holding { session, hold }
    }
}

const fn encode(hold: Option<Hold>) -> u64 {
    match hold {
        None => NOT_HELD,
        Some(Hold::Acquiring) => ACQUIRING,
        Some(Hold::Releasing) => RELEASING,
        Some(Hold::Served(fence)) => fence.get(),
    }
}
