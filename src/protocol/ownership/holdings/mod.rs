//! The routing table: who holds each bundle, for threads that must not wait.
//!
//! Each step of the protocol publishes what has changed, and readers take no lock. A change of
//! ownership is a store to an atomic in the bundle's [`Slot`]. A split, a merge or a deletion
//! replaces the [`RangeList`] of its namespace with a copy, which shares all unchanged nodes.

use crate::clock::Tick;
use crate::ids::{
    BrokerId, BundleId, Fence, KeyRange, Namespace, RangeList, SessionToken, SharedIdMap,
};
use crate::protocol::io::{Mine, NotMine};
use crate::sync::atomic::{AtomicU64, Ordering};
use slot::Slot;
use std::collections::BTreeMap;
use std::sync::Arc;

mod slot;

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
/// let answer = std::thread::spawn(move || holdings.is_mine(&bundle, || Tick::ZERO));
/// assert_eq!(answer.join().unwrap(), Mine::Unknown);
/// ```
#[derive(Debug, Default)]
pub struct Holdings {
    /// The token of the broker's session, or 0 if the broker has no session.
    session: AtomicU64,
    /// Until when the broker's session may serve, in nanoseconds of the broker's clock; 0 while it
    /// may not.
    serving_deadline: AtomicU64,
    layouts: SharedIdMap<Namespace, RangeList<Slot>>,
    /// The live sessions of other brokers.
    peers: SharedIdMap<SessionToken, BrokerId>,
}

/// Which session holds a bundle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holding {
    /// The session that the bundle is routed to: this broker's session if it holds the bundle, or
    /// the session of another broker that serves it. It is 0 if neither applies.
    pub(crate) session: SessionToken,
    /// The stage of the bundle, if this broker holds it.
    pub(crate) hold: Option<Hold>,
}

/// The stage of a bundle that this broker holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    Acquiring,
    Served(Fence),
    Releasing,
}

/// Who serves a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Server {
    /// This broker serves the key, in the bundle with this range and fencing token.
    Me(KeyRange, Fence),
    Peer(BrokerId),
}

impl Holdings {
    /// Returns whether the broker owns the bundle now. The answer is never "yes" without a
    /// confirmed session (invariant I3). `clock` returns the broker's time, and is called last, to
    /// prove that the lease was still valid during the other reads.
    /// [`serve_in_doubt`](crate::protocol::Config::serve_in_doubt) extends the lease for this check.
    #[must_use]
    pub fn is_mine(&self, bundle: &BundleId, clock: impl FnOnce() -> Tick) -> Mine {
        self.check_lease(self.get(bundle), clock)
    }

    /// Returns who serves a key, if any broker does. It names this broker exactly when
    /// [`is_mine`](Self::is_mine) does.
    #[inline]
    pub(crate) fn server_of(
        &self,
        namespace: &Namespace,
        key: u32,
        clock: impl FnOnce() -> Tick,
    ) -> Option<Server> {
        let layouts = self.layouts.pin();
        let found = layouts.get(namespace)?.last_starting_by(key);
        let (range, slot) = found.filter(|(range, _)| range.contains(key))?;
        let holding = slot.load();
        if holding.hold.is_none() {
            let peers = self.peers.pin();
            return Some(Server::Peer(peers.get(&holding.session)?.thread_copy()));
        }
        match self.check_lease(holding, clock) {
            Mine::Yes { fence } => Some(Server::Me(*range, fence)),
            _ => None,
        }
    }

    /// Whether the session serves the bundle, regardless of its lease.
    pub(crate) fn serves(&self, bundle: &BundleId, session: SessionToken) -> bool {
        let holding = self.get(bundle);
        holding.session == session && matches!(holding.hold, Some(Hold::Served(_)))
    }

    fn get(&self, bundle: &BundleId) -> Holding {
        let layouts = self.layouts.pin();
        let slot = find_slot(layouts.get(bundle.namespace()), bundle.range());
        slot.map(Slot::load).unwrap_or_default()
    }

    #[inline]
    fn check_lease(&self, holding: Holding, clock: impl FnOnce() -> Tick) -> Mine {
        // A new session is stored before its lease. So a thread that reads the new lease here also
        // reads the new session, and does not count what the old one held.
        let serving_deadline = self.serving_deadline.load(Ordering::Acquire);
        let session = self.session.load(Ordering::Acquire);
        if clock().nanos() >= serving_deadline {
            return Mine::Unknown;
        }
        match holding.hold.filter(|_| holding.session.get() == session) {
            None => Mine::No(NotMine::NotHeld),
            Some(Hold::Acquiring) => Mine::No(NotMine::Acquiring),
            Some(Hold::Releasing) => Mine::No(NotMine::LettingGo),
            Some(Hold::Served(fence)) => Mine::Yes { fence },
        }
    }
}

fn find_slot(layout: Option<&RangeList<Slot>>, range: KeyRange) -> Option<&Slot> {
    let (found, slot) = layout?.last_starting_by(range.lower())?;
    (*found == range).then_some(slot)
}

/// The only writer of [`Holdings`].
#[derive(Debug, Default)]
pub(crate) struct Publisher {
    pub(crate) holdings: Arc<Holdings>,
    /// The key ranges of the bundles that this step has added or removed, by namespace. A removed
    /// bundle has `None` as its holding.
    reshaped: BTreeMap<Namespace, Vec<(KeyRange, Option<Holding>)>>,
}

impl Publisher {
    /// Publishes who holds a bundle; `None` if it no longer exists. A new bundle becomes visible at
    /// the [end of the step](Self::end_step).
    pub(crate) fn set(&mut self, bundle: &BundleId, holding: Option<Holding>) {
        let layouts = self.holdings.layouts.pin();
        let slot = find_slot(layouts.get(bundle.namespace()), bundle.range());
        if let Some(slot) = slot {
            slot.store(holding.unwrap_or_default());
        }
        if slot.is_some() != holding.is_some() {
            let changes = self.reshaped.entry(bundle.namespace().clone());
            changes.or_default().push((bundle.range(), holding));
        }
    }

    /// Publishes the live sessions of other brokers.
    pub(crate) fn set_peers(&mut self, live: &BTreeMap<SessionToken, &BrokerId>) {
        let peers = self.holdings.peers.pin();
        peers.retain(|session, _| live.contains_key(session));
        for (session, broker) in live {
            peers.get_or_insert_with(*session, || BrokerId::clone(broker));
        }
    }

    /// Publishes the added and removed bundles, the broker's session and its serving deadline.
    #[inline]
    pub(crate) fn end_step(&mut self, session: SessionToken, serving_deadline: Tick) {
        if !self.reshaped.is_empty() {
            self.replace_layouts();
        }
        let holdings = &*self.holdings;
        if holdings.session.load(Ordering::Relaxed) != session.get() {
            holdings.serving_deadline.store(0, Ordering::Release);
            holdings.session.store(session.get(), Ordering::Release);
        }
        // Even a store of the same value would take the cache line away from all readers.
        let until = serving_deadline.nanos();
        if holdings.serving_deadline.load(Ordering::Relaxed) != until {
            holdings.serving_deadline.store(until, Ordering::Release);
        }
    }

    fn replace_layouts(&mut self) {
        while let Some((namespace, changes)) = self.reshaped.pop_first() {
            let layouts = &self.holdings.layouts;
            let guard = layouts.guard();
            let mut layout = layouts.get(&namespace, &guard).cloned().unwrap_or_default();
            for (range, holding) in changes {
                layout.set(range, holding.map(Slot::new));
            }
            if layout.is_empty() {
                layouts.remove(&namespace, &guard)
            } else {
                layouts.insert(namespace, layout, &guard)
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Tick = Tick::from_nanos(10);

    fn bundle(lower: u32, upper: u32) -> BundleId {
        let range = KeyRange::new(lower, upper).unwrap();
        BundleId::new("acme/orders".parse().unwrap(), range)
    }

    fn holding(session: u64, hold: Option<Hold>) -> Option<Holding> {
        let session = SessionToken::new(session);
        Some(Holding { session, hold })
    }

    #[test]
    fn routing_table_follows_splits_and_deletions() {
        let mut publisher = Publisher::default();
        let me = SessionToken::new(1);
        let holdings = Arc::clone(&publisher.holdings);
        let peer = "b".parse().unwrap();
        let server = |key| holdings.server_of(bundle(0, 1).namespace(), key, || Tick::ZERO);
        let served = |fence| holding(1, Some(Hold::Served(Fence::new(fence))));
        let here = |bundle: BundleId, fence| Some(Server::Me(bundle.range(), Fence::new(fence)));
        publisher.set_peers(&BTreeMap::from([(SessionToken::new(2), &peer)]));
        publisher.set(&bundle(0, 10), served(7));
        publisher.set(&bundle(10, 20), served(8));
        publisher.end_step(me, LEASE);
        assert_eq!(server(9), here(bundle(0, 10), 7));

        publisher.set(&bundle(0, 10), None);
        assert_eq!(server(9), None);
        publisher.set(&bundle(0, 5), served(9));
        publisher.set(&bundle(5, 10), holding(2, None));
        publisher.end_step(me, LEASE);
        assert_eq!(server(4), here(bundle(0, 5), 9));
        assert_eq!(server(5), Some(Server::Peer(peer)));
        assert_eq!(server(10), here(bundle(10, 20), 8));
        assert_eq!(server(20), None);

        publisher.set_peers(&BTreeMap::new());
        assert_eq!(server(5), None);
        for (lower, upper) in [(0, 5), (5, 10), (10, 20)] {
            publisher.set(&bundle(lower, upper), None);
        }
        publisher.end_step(me, LEASE);
        assert!(holdings.layouts.is_empty());
    }

    #[test]
    fn new_session_does_not_inherit_holdings() {
        let mut publisher = Publisher::default();
        let holdings = Arc::clone(&publisher.holdings);
        let fence = Fence::new(7);
        let ask = |at| holdings.is_mine(&bundle(0, 10), || Tick::from_nanos(at));
        publisher.set(&bundle(0, 10), holding(1, Some(Hold::Served(fence))));
        publisher.end_step(SessionToken::new(1), LEASE);
        assert_eq!(ask(9), Mine::Yes { fence });
        assert_eq!(ask(10), Mine::Unknown);
        publisher.end_step(SessionToken::new(2), Tick::from_nanos(30));
        assert_eq!(ask(20), Mine::No(NotMine::NotHeld));
    }
}
