//! Prepared bundles take turns. If all asked to be released at once, each would pause until the
//! brokers have worked through all the others.
//!
//! From a drained broker they arrive one at a time, until this broker has served one of them. So a
//! broker that cannot acquire interrupts one bundle, which then goes back.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Holder, IdMap};
use crate::protocol::ownership::bundles::Stage;
use crate::protocol::session::view::BrokerView;
use crate::protocol::signals::SessionSignal;
use std::collections::VecDeque;

/// The maximum number of prepared bundles in transit from one broker to this one.
const ARRIVING_MAX: usize = 500;

/// The most trials at once. Another one begins if the last is stuck, because that bundle may be at
/// fault.
const TRIALS_MAX: usize = 3;

/// The prepared bundles, from the end of their hook until this broker owns them.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// The source of each, and whether it is its turn.
    bundles: IdMap<BundleId, (BrokerId, bool)>,
    /// A source with slow hooks blocks no other.
    sources: IdMap<BrokerId, Source>,
    /// The drained brokers from which this one has acquired a bundle.
    pub(crate) proven_to: Vec<BrokerId>,
}

#[derive(Debug, Default)]
struct Source {
    arriving: usize,
    waiting: VecDeque<BundleId>,
    is_trial: bool,
    /// When the last bundle got its turn.
    admitted_at: Tick,
}

impl Source {
    /// Gives the next waiting bundle its turn, if there is room.
    fn admit(&mut self, view: &BrokerView) -> Option<BundleId> {
        let trial_timeout = (view.config.hook_limit).saturating_add(view.config.in_flight_limit);
        let most = match self.is_trial {
            false => ARRIVING_MAX,
            true if view.now.since(self.admitted_at) >= trial_timeout => TRIALS_MAX,
            true => 1,
        };
        let next = (self.arriving < most).then(|| self.waiting.pop_front())??;
        (self.arriving, self.admitted_at) = (self.arriving + 1, view.now);
        Some(next)
    }
}

impl Arrivals {
    /// Whether it is the bundle's turn. If not, it waits for it.
    pub(crate) fn try_admit(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        owner: &Holder,
    ) -> bool {
        let from = &owner.broker;
        let (from, has_turn) = self.bundles.entry(bundle.clone()).or_insert_with(|| {
            let source = self.sources.entry(from.clone()).or_default();
            source.is_trial = !self.proven_to.contains(from)
                && SessionSignal::Standby.is_set(&view.table, owner.session);
            source.waiting.push_back(bundle.clone());
            (from.clone(), false)
        });
        if let Some(source) = self.sources.get_mut(from)
            && source.waiting.front() == Some(bundle)
        {
            *has_turn = source.admit(view).is_some();
        }
        *has_turn
    }

    /// The bundle has arrived, or does not come. Returns those that get their turn.
    pub(crate) fn end_turn(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        stage: impl FnOnce() -> Option<Stage>,
    ) -> Vec<BundleId> {
        let mut admitted = Vec::new();
        let Some((from, has_turn)) = self.bundles.get(bundle).cloned() else {
            return admitted;
        };
        let Some(source) = self.sources.get_mut(&from) else {
            return admitted;
        };
        if !has_turn {
            // Queued after a stuck trial, it would block the next one.
            if source.is_trial {
                source.waiting.retain(|other| other != bundle);
                self.bundles.remove(bundle);
            }
            return admitted;
        }
        match source.is_trial.then(stage).flatten() {
            Some(Stage::Acquiring { .. }) => return admitted,
            Some(Stage::Acquired { .. }) => {
                source.is_trial = false;
                self.proven_to.push(from.clone());
            }
            _ => {}
        }
        self.bundles.remove(bundle);
        source.arriving -= 1;
        while let Some(next) = source.admit(view) {
            self.bundles.insert(next.clone(), (from.clone(), true));
            admitted.push(next);
        }
        if source.arriving == 0 {
            self.sources.remove(&from);
        }
        admitted
    }
}
