//! What this broker holds, for other threads, which must not wait.
//!
//! Each step of the protocol publishes what has changed, and readers take no lock. It is small: it
//! knows only of what the broker's own session holds.

use super::io::{Mine, NotMine};
use crate::clock::Tick;
use crate::ids::{BundleId, Fence, Namespace, SessionToken, SharedIdMap};
use crate::sync::atomic::{AtomicU64, Ordering};
use ranges::{Full, HeldRanges};

mod ranges;

/// The bundles that a broker's session holds. Any thread can query it without blocking, even during
/// a protocol step.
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
#[derive(Debug, Default)]
pub struct Holdings {
    /// The session whose bundles count; 0 without one.
    session: AtomicU64,
    /// Until when that session is certain to live, in nanoseconds of the broker's clock; 0 while
    /// the broker is certain of nothing.
    certain_until: AtomicU64,
    held: SharedIdMap<Namespace, HeldRanges>,
}

/// How far a bundle is that the session holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    Acquiring,
    Served(Fence),
    Releasing,
}

impl Holdings {
    /// Returns whether the broker owns the bundle now. The answer is never "yes" without a
    /// confirmed session (invariant I3). `clock` returns the broker's time, and is called last, to
    /// prove that the lease was still valid during the other reads.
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
        let all = self.held.pin();
        let ranges = all.get(bundle.namespace())?;
        Some((ranges.session, ranges.get(bundle.range())?))
    }

    /// Whether the session serves the bundle, if it lives.
    pub(super) fn serves(&self, bundle: &BundleId, session: SessionToken) -> bool {
        let held = self.get(bundle);
        matches!(held, Some((holder, Hold::Served(_))) if holder == session)
    }

    /// Publishes how far a bundle is; none if the session does not hold it. One thread at a time
    /// calls this, and never with an earlier session than before.
    pub(super) fn set(&self, bundle: &BundleId, now: Option<(SessionToken, Hold)>) {
        let (all, namespace, range) = (self.held.pin(), bundle.namespace(), bundle.range());
        let (session, hold) = now.unzip();
        let ranges = all
            .get(namespace)
            .filter(|ranges| session.is_none_or(|session| session == ranges.session));
        match ranges.map(|ranges| ranges.set(range, hold)) {
            Some(Ok(true)) => {}
            Some(Ok(false)) => _ = all.remove(namespace),
            Some(Err(Full)) | None => {
                if let Some((session, hold)) = now {
                    let ranges = HeldRanges::new(session, namespace, (range, hold), ranges);
                    all.insert(namespace.clone(), ranges);
                }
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
    use crate::ids::KeyRange;
    use std::collections::BTreeMap;

    /// Bundles of two namespaces and several widths, many of which overlap.
    fn bundles(count: u32) -> Vec<BundleId> {
        let bundle = |number: u32| {
            let range = KeyRange::new(number / 2, number / 2 + (1 << (number / 2 % 9))).unwrap();
            BundleId::new(format!("acme/{}", number % 2).parse().unwrap(), range)
        };
        (0..count).map(bundle).collect()
    }

    #[test]
    fn they_say_what_was_set_last_and_keep_nothing_of_an_empty_namespace() {
        let (holdings, all, session) = (Holdings::default(), bundles(101), SessionToken::new(1));
        let mut expected = BTreeMap::new();
        for step in 0..1000 {
            let served = Hold::Served(Fence::new(step as u64));
            let hold = [
                None,
                Some(Hold::Acquiring),
                Some(served),
                None,
                Some(Hold::Releasing),
            ][step % 5];
            let (bundle, now) = (
                &all[(step / 10 + step % 7) % 101],
                hold.map(|hold| (session, hold)),
            );
            holdings.set(bundle, now);
            expected.insert(bundle, now);
            for bundle in &all {
                assert_eq!(
                    holdings.get(bundle),
                    expected.get(bundle).copied().flatten(),
                    "step {step}"
                );
            }
        }
        all.iter().for_each(|bundle| holdings.set(bundle, None));
        assert!(holdings.held.is_empty());
    }

    #[test]
    fn a_reader_keeps_its_bundle_and_gains_none_while_others_come_and_go() {
        let (holdings, all, session) = (Holdings::default(), bundles(20_000), SessionToken::new(1));
        let [served, acquiring] =
            [Hold::Served(Fence::new(7)), Hold::Acquiring].map(|hold| Some((session, hold)));
        let (kept, others) = all.split_first().unwrap();
        holdings.set(kept, served);
        let coming = std::sync::atomic::AtomicUsize::new(0);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for (index, bundle) in others.iter().enumerate() {
                    coming.store(index, Ordering::Relaxed);
                    holdings.set(bundle, acquiring);
                    holdings.set(bundle, None);
                }
            });
            while !writer.is_finished() {
                assert_eq!(holdings.get(kept), served);
                let other = holdings.get(&others[coming.load(Ordering::Relaxed)]);
                assert!(other.is_none() || other == acquiring, "{other:?}");
            }
        });
        assert_eq!(holdings.get(kept), served);
    }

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
        let other = BundleId::new(bundle.namespace().clone(), KeyRange::new(0, 1).unwrap());
        holdings.set(&other, Some((second, Hold::Served(fence))));
        assert!(holdings.serves(&other, second));
        assert_eq!(ask(20), Mine::No(NotMine::NotHeld));
    }
}
