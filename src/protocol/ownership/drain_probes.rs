//! Tests this broker with one bundle, the *probe*, before it takes the others from a drained
//! broker.
//!
//! A drained broker is in no hurry, and can take a bundle back if it fails here. So this broker's
//! [windows](crate::protocol::destinations::windows), its limits on incoming bundles, admit only
//! the probe at first. The destination enforces this instead of the source, so that all other
//! bundles can be offered and prepared meanwhile.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Holder, IdMap};
use crate::protocol::ownership::bundles::Bundles;
use crate::protocol::ownership::local::Stage;
use crate::protocol::session::view::BrokerView;
use crate::protocol::signals::SessionSignal;
use crate::state::{FAILURES_MAX, Scope};
use std::collections::BTreeSet;

/// Tracks, for each drained broker, whether this broker has opened a trial bundle from it, and so
/// may take the rest.
#[derive(Debug, Default)]
pub(crate) struct DrainProbes {
    drains: IdMap<BrokerId, IdMap<Scope, DrainWindow>>,
}

#[derive(Debug, Default)]
struct DrainWindow {
    is_open: bool,
    /// The number of trial bundles that are moving to this broker.
    probes: u32,
    probed_at: Tick,
    waiting: BTreeSet<BundleId>,
}

/// Whether a prepared bundle may come to this broker.
pub(super) enum Admission {
    Open,
    /// The bundle may move, as the trial for this scope.
    Probe(Scope),
    /// The bundle must wait, and is reconciled again when the trial in flight has ended.
    Wait,
}

impl DrainProbes {
    pub(super) fn admit(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        owner: &Holder,
    ) -> Admission {
        if !SessionSignal::Standby.is_set(&view.table, owner.session) {
            return Admission::Open;
        }
        let windows = self.drains.entry(owner.broker.clone()).or_default();
        for scope in Scope::covering(bundle.namespace()) {
            let window = windows.entry(scope.clone()).or_default();
            if window.is_open {
                continue;
            }
            return if window.try_probe(view, bundle) {
                Admission::Probe(scope)
            } else {
                Admission::Wait
            };
        }
        Admission::Open
    }

    /// Ends the move of a trial bundle, and admits the other bundles of `source` if this broker has
    /// opened the trial bundle. The bundles that waited for it are reconciled either way.
    pub(super) fn end(
        &mut self,
        bundles: &mut Bundles,
        bundle: &BundleId,
        source: &BrokerId,
        probed: &Scope,
    ) {
        let Some(windows) = self.drains.get_mut(source) else {
            return;
        };
        let is_served = matches!(bundles.stage(bundle), Some(Stage::Acquired { .. }));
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

    /// Forgets the drains that have ended. The next one starts with a probe again.
    pub(crate) fn on_members(&mut self, view: &BrokerView) {
        let session_of = |broker: &BrokerId| view.members.list()?.session_of(broker);
        self.drains.retain(|source, _| {
            session_of(source)
                .is_some_and(|session| SessionSignal::Standby.is_set(&view.table, session))
        });
    }
}

impl DrainWindow {
    /// Returns `true` if the bundle may move as a trial. Otherwise queues it behind the trial in
    /// flight.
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
