//! What this broker holds, for other threads, which must not wait.
//!
//! Each step of the protocol publishes what has changed, and readers take no lock. It is small: it
//! contains only what the broker's own session holds.

use super::io::{Mine, NotMine};
use crate::clock::Tick;
use crate::ids::{BundleId, Fence, SessionToken, Shards, SharedIdMap};
use crate::sync::atomic::{AtomicU64, Ordering};

/// The bundles that a broker's session holds. Any thread may ask, also during a step of the
/// protocol, and never waits.
///
/// # Examples
///
/// ```
/// use deedbook::clock::Tick;
/// use deedbook::protocol::{AtRandom, Config, Mine, Protocol};
///
/// let broker = "broker-1:8080".parse().unwrap();
/// let (protocol, _) =
///     Protocol::start(broker, Config::default(), Box::new(AtRandom::default()), Tick::ZERO);
/// let holdings = protocol.holdings();
/// let bundle = "acme/orders/0x00000000_0xffffffff".parse().unwrap();
/// // It has no session yet.
/// let said = std::thread::spawn(move || holdings.is_mine(&bundle, || Tick::ZERO));
/// assert_eq!(said.join().unwrap(), Mine::Unknown);
/// ```
#[derive(Debug)]
pub struct Holdings {
    /// The session whose bundles count; 0 without one.
    session: AtomicU64,
    /// Until when that session is certain to live, in nanoseconds of the broker's clock; 0 while
    /// the broker is certain of nothing.
    certain_until: AtomicU64,
    held: Shards<SharedIdMap<BundleId, Held>>,
}

impl Default for Holdings {
    fn default() -> Self {
        Self {
            session: AtomicU64::default(),
            certain_until: AtomicU64::default(),
            held: Shards::shared(),
        }
    }
}

/// A bundle of a session. Its hold changes in place, which costs less than a new entry of the map.
#[derive(Debug)]
struct Held {
    session: SessionToken,
    hold: std::sync::atomic::AtomicU64,
}

/// How far a bundle is that the session holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    Acquiring,
    Served(Fence),
    Releasing,
}

impl Hold {
    /// A fence is a position, and no log gets this far.
    const ACQUIRING: u64 = u64::MAX;
    const RELEASING: u64 = u64::MAX - 1;

    const fn to_bits(self) -> u64 {
        match self {
            Self::Acquiring => Self::ACQUIRING,
            Self::Releasing => Self::RELEASING,
            Self::Served(fence) => fence.get(),
        }
    }

    const fn from_bits(bits: u64) -> Self {
        match bits {
            Self::ACQUIRING => Self::Acquiring,
            Self::RELEASING => Self::Releasing,
            fence => Self::Served(Fence::new(fence)),
        }
    }
}

impl Holdings {
    /// Whether the bundle is the broker's, now: never "yes" in doubt (invariant I3). `clock` gives
    /// the broker's time; it is read last, so that the session was still certain when the rest was
    /// read.
    #[must_use]
    pub fn is_mine(&self, bundle: &BundleId, clock: impl FnOnce() -> Tick) -> Mine {
        let held = self.get(bundle);
        // A new session is stored before the time until which it is certain. So a thread that reads
        // the new time here also reads the new session, and does not count what the old one held.
        let certain_until = self.certain_until.load(Ordering::Acquire);
        let session = self.session.load(Ordering::Acquire);
        if clock().nanos() >= certain_until {
            return Mine::Unknown;
        }
        match held.filter(|(holder, _)| holder.get() == session) {
            None => Mine::No(NotMine::NotHeld),
            Some((_, Hold::Acquiring)) => Mine::No(NotMine::Acquiring),
            Some((_, Hold::Releasing)) => Mine::No(NotMine::LettingGo),
            Some((_, Hold::Served(fence))) => Mine::Yes { fence },
        }
    }

    fn get(&self, bundle: &BundleId) -> Option<(SessionToken, Hold)> {
        let all = self.held.of(bundle).pin();
        let held = all.get(bundle)?;
        Some((
            held.session,
            Hold::from_bits(held.hold.load(Ordering::Acquire)),
        ))
    }

    /// Whether the session serves the bundle, if it lives.
    pub(super) fn serves(&self, bundle: &BundleId, session: SessionToken) -> bool {
        let held = self.get(bundle);
        matches!(held, Some((holder, Hold::Served(_))) if holder == session)
    }

    /// Publishes how far a bundle is; none if the session does not hold it.
    pub(super) fn set(&self, bundle: &BundleId, now: Option<(SessionToken, Hold)>) {
        let all = self.held.of(bundle).pin();
        let Some((session, hold)) = now else {
            all.remove(bundle);
            return;
        };
        match all.get(bundle).filter(|held| held.session == session) {
            Some(held) => held.hold.store(hold.to_bits(), Ordering::Release),
            None => {
                let hold = hold.to_bits().into();
                all.insert(bundle.clone(), Held { session, hold });
            }
        }
    }

    /// Publishes the session, and until when it certainly lives.
    pub(super) fn set_session(&self, session: SessionToken, certain_until: Tick) {
        if self.session.load(Ordering::Relaxed) != session.get() {
            self.certain_until.store(0, Ordering::Release);
            self.session.store(session.get(), Ordering::Release);
        }
        self.certain_until
            .store(certain_until.nanos(), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Between two sessions the map still says what the first one held. That does not count for the
    /// second one, however certain the broker is of it.
    #[test]
    fn what_an_earlier_session_held_is_not_the_new_ones() {
        let holdings = Holdings::default();
        let bundle: BundleId = "acme/orders/0x00000000_0xffffffff".parse().unwrap();
        let (first, second) = (SessionToken::new(1), SessionToken::new(2));
        let fence = Fence::new(7);
        let ask = |at| holdings.is_mine(&bundle, || Tick::from_nanos(at));
        holdings.set_session(first, Tick::from_nanos(10));
        holdings.set(&bundle, Some((first, Hold::Served(fence))));
        assert_eq!(ask(9), Mine::Yes { fence });
        assert_eq!(ask(10), Mine::Unknown);
        holdings.set_session(second, Tick::from_nanos(30));
        assert_eq!(ask(20), Mine::No(NotMine::NotHeld));
    }
}
