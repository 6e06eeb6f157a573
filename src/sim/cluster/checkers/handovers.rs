//! Checks the order of hooks: for any key, `release` of the old holder ends before `acquire` of the
//! next one begins, even if the key has moved to another bundle. A process that closes must have
//! called `release` for every bundle that it held.
//!
//! The exceptions are a dead holder and an overdue hook. Between two processes, a bundle that the
//! first one never served does not count, and neither does an outdated `acquire` of a broker that
//! lags behind the log: the fencing token stops both.

use super::Violation;
use super::key_map::overlapping;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence, SessionToken};
use crate::sim::cluster::broker::node_id::NodeId;
use std::collections::BTreeMap;

/// The actual state of processes and sessions, which the simulator knows regardless of what brokers
/// believe.
pub(in crate::sim) trait GroundTruth {
    fn broker(&self, node: NodeId) -> &BrokerId;
    /// The time on the clock of a process.
    fn clock(&self, node: NodeId) -> Tick;
    fn is_alive(&self, session: SessionToken) -> bool;
}

/// Tracks the bundles that each live process holds, from the call of `acquire` to the end of
/// `release`, to check that two holders of a key do not overlap.
#[derive(Debug, Default)]
pub(in crate::sim) struct Handovers {
    holdings: BTreeMap<NodeId, BTreeMap<BundleId, Holding>>,
    /// The bundles for which a forced transfer or unload was requested. Their keys are exempt from
    /// the check that `release` precedes `acquire`.
    forced: Vec<BundleId>,
}

#[derive(Debug)]
struct Holding {
    fence: Fence,
    session: SessionToken,
    is_acquiring: bool,
    has_served: bool,
    /// When the bundle's running hook times out, on the clock of its process; `None` if no hook is
    /// running.
    deadline: Option<Tick>,
    /// Whether a hook has exceeded its timeout since the bundle was last served.
    was_overdue: bool,
}

impl Holding {
    fn is_overdue(&self, now: Tick) -> bool {
        self.was_overdue || self.deadline.is_some_and(|deadline| deadline <= now)
    }
}

impl Handovers {
    /// Checks that a process may call `acquire` now, because no earlier holder of the bundle's keys
    /// still has to finish `release`.
    pub(in crate::sim) fn check_acquire(
        &self,
        node: NodeId,
        bundle: &BundleId,
        fence: Fence,
        truth: &impl GroundTruth,
    ) -> Result<(), Violation> {
        if self.is_forced(bundle) {
            return Ok(());
        }
        for (&holder, holdings) in &self.holdings {
            let blocking = overlapping(holdings, bundle).find(|(_, holding)| {
                let counts = holder == node
                    || holding.has_served
                        && holding.fence <= fence
                        && truth.is_alive(holding.session);
                counts && !holding.is_overdue(truth.clock(holder))
            });
            if let Some((held, _)) = blocking {
                return Err(Violation::AcquiredBeforeRelease {
                    broker: truth.broker(node).clone(),
                    bundle: bundle.clone(),
                    holder: truth.broker(holder).clone(),
                    held: held.clone(),
                });
            }
        }
        Ok(())
    }

    /// Records a forced transfer or unload of `bundle`. From now on, `acquire` of its keys need not
    /// wait for `release`.
    pub(in crate::sim) fn force(&mut self, bundle: &BundleId) {
        self.forced.push(bundle.clone());
    }

    fn is_forced(&self, bundle: &BundleId) -> bool {
        self.forced.iter().any(|forced| forced.overlaps(bundle))
    }

    /// Records that a process has called `acquire`, and holds `bundle` from now on.
    pub(in crate::sim) fn on_acquire(
        &mut self,
        node: NodeId,
        bundle: &BundleId,
        fence: Fence,
        session: SessionToken,
    ) {
        let holding = Holding {
            fence,
            session,
            is_acquiring: true,
            has_served: false,
            deadline: None,
            was_overdue: false,
        };
        let holdings = self.holdings.entry(node).or_default();
        holdings.insert(bundle.clone(), holding);
    }

    /// Sets the deadline of a bundle's hook when the hook is called or reports progress, or clears
    /// it with `None` when the hook ends. Times are local to the process.
    pub(in crate::sim) fn set_deadline(
        &mut self,
        node: NodeId,
        bundle: &BundleId,
        now: Tick,
        deadline: Option<Tick>,
    ) {
        if let Some(holding) = self.holding_mut(node, bundle) {
            holding.was_overdue = holding.is_overdue(now);
            holding.deadline = deadline;
            holding.is_acquiring &= deadline.is_some();
        }
    }

    /// Records that a process serves `bundle`, so that the next owner has to wait for its
    /// `release`.
    pub(in crate::sim) fn on_serving(&mut self, node: NodeId, bundle: &BundleId) {
        if let Some(holding) = self.holding_mut(node, bundle) {
            holding.has_served = true;
            holding.was_overdue &= holding.deadline.is_some();
        }
    }

    /// Records that a process no longer holds `bundle`, because `release` has ended or `acquire`
    /// has failed.
    pub(in crate::sim) fn on_released(&mut self, node: NodeId, bundle: &BundleId) {
        if let Some(holdings) = self.holdings.get_mut(&node) {
            holdings.remove(bundle);
        }
    }

    /// Forgets the bundles of a process that has exited.
    pub(in crate::sim) fn on_exit(&mut self, node: NodeId) {
        self.holdings.remove(&node);
    }

    /// Checks that a process that has closed holds no bundles, except those whose hook is still
    /// running.
    pub(in crate::sim) fn check_closed(
        &self,
        node: NodeId,
        truth: &impl GroundTruth,
    ) -> Result<(), Violation> {
        let mut holdings = self.holdings.get(&node).into_iter().flatten();
        match holdings.find(|(_, holding)| holding.deadline.is_none()) {
            Some((bundle, _)) => Err(Violation::ClosedWithoutRelease {
                broker: truth.broker(node).clone(),
                bundle: bundle.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Returns whether `node` holds `bundle` but the next owner need not wait for its `release`,
    /// because its session has ended, its hook has timed out, or the move was forced.
    pub(in crate::sim) fn is_exempt(
        &self,
        node: NodeId,
        bundle: &BundleId,
        truth: &impl GroundTruth,
    ) -> bool {
        self.holding(node, bundle).is_some_and(|holding| {
            !truth.is_alive(holding.session)
                || holding.is_overdue(truth.clock(node))
                || self.is_forced(bundle)
        })
    }

    /// Returns the process that is still running `acquire` for `bundle` with `fence`. Returns
    /// `None` if there is none, or if it is [exempt](Self::is_exempt).
    pub(in crate::sim) fn acquiring(
        &self,
        bundle: &BundleId,
        fence: Fence,
        truth: &impl GroundTruth,
    ) -> Option<NodeId> {
        self.holdings.keys().copied().find(|&node| {
            let holding = self.holding(node, bundle);
            holding.is_some_and(|holding| holding.fence == fence && holding.is_acquiring)
                && !self.is_exempt(node, bundle, truth)
        })
    }

    pub(in crate::sim) fn runs_hook(&self, node: NodeId, bundle: &BundleId) -> bool {
        let holding = self.holding(node, bundle);
        holding.is_some_and(|holding| holding.deadline.is_some())
    }

    fn holding(&self, node: NodeId, bundle: &BundleId) -> Option<&Holding> {
        self.holdings.get(&node)?.get(bundle)
    }

    fn holding_mut(&mut self, node: NodeId, bundle: &BundleId) -> Option<&mut Holding> {
        self.holdings.get_mut(&node)?.get_mut(bundle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::KeyRange;

    const OLD: NodeId = NodeId(0);
    const NEW: NodeId = NodeId(1);

    struct World {
        broker: BrokerId,
        now: Tick,
        is_alive: bool,
    }

    impl GroundTruth for World {
        fn broker(&self, _: NodeId) -> &BrokerId {
            &self.broker
        }

        fn clock(&self, _: NodeId) -> Tick {
            self.now
        }

        fn is_alive(&self, _: SessionToken) -> bool {
            self.is_alive
        }
    }

    fn world(now: u64, is_alive: bool) -> World {
        World {
            broker: "a".parse().unwrap(),
            now: Tick::from_nanos(now),
            is_alive,
        }
    }

    fn bundle(lower: u32, upper: u32) -> BundleId {
        BundleId::new("t/n".parse().unwrap(), KeyRange::new(lower, upper).unwrap())
    }

    /// Returns a checker in which the process `OLD` serves the keys 10 to 20.
    fn served() -> Handovers {
        let mut handovers = Handovers::default();
        assert!(acquires(
            &mut handovers,
            OLD,
            bundle(10, 20),
            &world(0, true)
        ));
        handovers.on_serving(OLD, &bundle(10, 20));
        handovers
    }

    fn acquires(handovers: &mut Handovers, node: NodeId, bundle: BundleId, world: &World) -> bool {
        let fence = Fence::new(5 + node.0 as u64);
        let may = handovers.check_acquire(node, &bundle, fence, world).is_ok();
        if may {
            handovers.on_acquire(node, &bundle, fence, SessionToken::new(1));
        }
        may
    }

    #[test]
    fn overlapping_acquire_waits_for_release_on_any_process() {
        let world = world(0, true);
        for node in [OLD, NEW] {
            assert!(acquires(&mut served(), node, bundle(20, 30), &world));
            for next in [bundle(15, 20), bundle(0, 20)] {
                let mut handovers = served();
                assert!(!acquires(&mut handovers, node, next.clone(), &world));
                handovers.on_released(OLD, &bundle(10, 20));
                assert!(acquires(&mut handovers, node, next, &world));
            }
        }
    }

    #[test]
    fn acquire_skips_a_dead_remote_holder_or_an_overdue_hook() {
        assert!(acquires(
            &mut served(),
            NEW,
            bundle(0, 20),
            &world(0, false)
        ));
        assert!(!acquires(
            &mut served(),
            OLD,
            bundle(0, 20),
            &world(0, false)
        ));
        let mut handovers = served();
        handovers.set_deadline(OLD, &bundle(10, 20), Tick::ZERO, Some(Tick::from_nanos(60)));
        assert!(!acquires(
            &mut handovers,
            NEW,
            bundle(0, 20),
            &world(59, true)
        ));
        assert!(acquires(
            &mut handovers,
            NEW,
            bundle(0, 20),
            &world(60, true)
        ));
    }

    #[test]
    fn close_requires_a_release_call() {
        let mut handovers = served();
        assert!(handovers.check_closed(OLD, &world(0, true)).is_err());
        handovers.set_deadline(OLD, &bundle(10, 20), Tick::ZERO, Some(Tick::from_nanos(60)));
        assert_eq!(handovers.check_closed(OLD, &world(0, true)), Ok(()));
    }
}
