//! Prepared bundles take turns. If all asked to be released at once, each would pause until the
//! brokers have worked through all the others.
//!
//! A drained broker can wait, and can take a bundle back. So for its bundles the
//! [windows](crate::protocol::destinations::windows) of this broker start with a probe. They are
//! applied here and not by the source, so that all bundles are prepared during the probe.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Holder, IdMap};
use crate::protocol::ownership::bundles::Bundles;
use crate::protocol::ownership::local::{Arrival, LocalBundles, Stage};
use crate::protocol::session::view::BrokerView;
use crate::protocol::signals::SessionSignal;
use crate::state::{FAILURES_MAX, Scope};
use std::collections::{BTreeSet, VecDeque};

/// The maximum number of prepared bundles in transit from one broker to this one.
const ARRIVING_MAX: usize = 500;

/// The prepared bundles, from the end of their hook until this broker owns them.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// A source with slow hooks blocks no other.
    sources: IdMap<BrokerId, Source>,
    /// The windows of this broker for each drained one.
    drains: IdMap<BrokerId, IdMap<Scope, DrainWindow>>,
}

#[derive(Debug, Default)]
struct Source {
    arriving: usize,
    waiting: VecDeque<BundleId>,
}

#[derive(Debug, Default)]
struct DrainWindow {
    is_open: bool,
    /// The number of probes in flight.
    probes: u32,
    probed_at: Tick,
    waiting: BTreeSet<BundleId>,
}

impl Arrivals {
    /// Whether any bundle has a turn.
    pub(crate) fn has_turns(&self) -> bool {
        !self.sources.is_empty()
    }

    /// Whether it is the bundle's turn. If not, it waits for it.
    pub(crate) fn try_admit(
        &mut self,
        view: &BrokerView,
        local: &mut LocalBundles,
        bundle: &BundleId,
        owner: &Holder,
    ) -> bool {
        let work = local.pending_or_default(bundle);
        if let Some(arrival) = &work.arrival {
            return arrival.has_turn;
        }
        let from = owner.broker.clone();
        let mut probes = None;
        if SessionSignal::Standby.is_set(&view.table, owner.session) {
            let windows = self.drains.entry(from.clone()).or_default();
            let is_open = |scope: &Scope| windows.get(scope).is_some_and(|window| window.is_open);
            probes = Scope::covering(bundle.namespace())
                .into_iter()
                .find(|scope| !is_open(scope));
            if let Some(scope) = &probes
                && !windows
                    .entry(scope.clone())
                    .or_default()
                    .try_probe(view, bundle)
            {
                return false;
            }
        }

        let source = self.sources.entry(from.clone()).or_default();
        let has_turn = source.arriving < ARRIVING_MAX;
        if has_turn {
            source.arriving += 1;
        } else {
            source.waiting.push_back(bundle.clone());
        }
        work.arrival = Some(Arrival {
            from,
            has_turn,
            probes,
        });
        has_turn
    }

    /// The bundle has arrived, or does not come. Marks those that may get their turn now.
    pub(crate) fn end_turn(&mut self, bundles: &mut Bundles, bundle: &BundleId) {
        let Some(work) = bundles.local.pending_mut(bundle) else {
            return;
        };
        let Some(arrival) = work.arrival.take_if(|arrival| arrival.has_turn) else {
            return;
        };
        if let Some(probed) = &arrival.probes
            && let Some(windows) = self.drains.get_mut(&arrival.from)
        {
            let stage = bundles
                .stage(bundle)
                .filter(|_| !bundles.is_overdue(bundle));
            if matches!(stage, Some(Stage::Acquiring { .. })) {
                // It was confirmed early, so the probe goes on.
                bundles.local.pending_or_default(bundle).arrival = Some(arrival);
                return;
            }
            let is_served = matches!(stage, Some(Stage::Acquired { .. }));
            for scope in Scope::covering(bundle.namespace()) {
                let ended = u32::from(scope == *probed);
                let window = windows.entry(scope).or_default();
                window.probes = window.probes.saturating_sub(ended);
                window.is_open |= is_served;
                for waiting in std::mem::take(&mut window.waiting) {
                    bundles.touch(&waiting);
                }
            }
        }
        if let Some(next) = self.pass_turn(&mut bundles.local, &arrival.from) {
            bundles.touch(&next);
        }
    }

    /// Forgets the drains that have ended. The next one starts with a probe again.
    pub(crate) fn on_members(&mut self, view: &BrokerView) {
        let session_of = |broker: &BrokerId| view.members.list()?.session_of(broker);
        self.drains.retain(|source, _| {
            session_of(source)
                .is_some_and(|session| SessionSignal::Standby.is_set(&view.table, session))
        });
    }

    /// Gives a turn that has ended to the next bundle of the same source, and returns that one.
    fn pass_turn(&mut self, local: &mut LocalBundles, from: &BrokerId) -> Option<BundleId> {
        let source = self.sources.get_mut(from)?;
        if let Some(next) = source.waiting.pop_front() {
            let arrival = local.pending_mut(&next)?.arrival.as_mut()?;
            arrival.has_turn = true;
            return Some(next);
        }
        source.arriving -= 1;
        if source.arriving == 0 {
            self.sources.remove(from);
        }
        None
    }
}

impl DrainWindow {
    /// Makes the bundle a probe, or lets it wait for the one in flight.
    fn try_probe(&mut self, view: &BrokerView, bundle: &BundleId) -> bool {
        // A probe that is stuck may be at fault itself, and must not hold up the drain.
        let timeout = view
            .config
            .hook_limit
            .saturating_add(view.config.in_flight_limit);
        let is_stuck = view.now.since(self.probed_at) >= timeout;
        let has_room = self.probes == 0 || is_stuck && self.probes < FAILURES_MAX;
        if has_room {
            self.probes += 1;
            self.probed_at = view.now;
        } else {
            self.waiting.insert(bundle.clone());
        }
        has_room
    }
}
