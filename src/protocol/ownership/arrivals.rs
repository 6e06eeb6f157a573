//! Prepared bundles take turns. If all asked to be released at once, each would pause until the
//! brokers have worked through all the others.
//!
//! From a drained broker, the first bundle of each namespace is a trial, and the others follow once
//! it is served. There is one trial at first, and one more at a time for each that has succeeded. So
//! a broker that cannot acquire interrupts few bundles, which then go back.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Holder, IdMap};
use crate::protocol::ownership::bundles::Stage;
use crate::protocol::session::view::BrokerView;
use crate::protocol::signals::SessionSignal;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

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
}

#[derive(Debug, Default)]
struct Source {
    arriving: usize,
    waiting: VecDeque<BundleId>,
    is_drained: bool,
    /// The number of running trials, by [group](group_of).
    trials: BTreeMap<String, usize>,
    /// The groups whose trial has succeeded.
    proven: BTreeSet<String>,
    /// When the last trial began.
    admitted_at: Tick,
}

impl Source {
    fn needs_trial(&self, bundle: &BundleId) -> bool {
        self.is_drained && !self.proven.contains(group_of(bundle))
    }

    /// Gives a bundle its turn, if there is room for it.
    fn admit(&mut self, view: &BrokerView, bundle: &BundleId) -> bool {
        if self.arriving >= ARRIVING_MAX {
            return false;
        }
        if self.needs_trial(bundle) {
            let timeout = view
                .config
                .hook_limit
                .saturating_add(view.config.in_flight_limit);
            let most = if view.now.since(self.admitted_at) >= timeout {
                TRIALS_MAX
            } else {
                1
            };
            let running = self.trials.get(group_of(bundle)).copied().unwrap_or(0);
            if running >= most || self.trials.len() >= most + self.proven.len() {
                return false;
            }
            self.trials.insert(group_of(bundle).to_owned(), running + 1);
            self.admitted_at = view.now;
        }
        self.arriving += 1;
        true
    }

    fn end_trial(&mut self, bundle: &BundleId, is_served: bool) {
        let group = group_of(bundle).to_owned();
        let running = self.trials.remove(&group).unwrap_or(0);
        if is_served {
            self.proven.insert(group);
        } else if running > 1 {
            self.trials.insert(group, running - 1);
        }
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
            source.is_drained = SessionSignal::Standby.is_set(&view.table, owner.session);
            source.waiting.push_back(bundle.clone());
            (from.clone(), false)
        });
        if let Some(source) = self.sources.get_mut(from)
            && !*has_turn
            && source.admit(view, bundle)
        {
            *has_turn = true;
            if let Some(index) = source.waiting.iter().rposition(|other| other == bundle) {
                source.waiting.remove(index);
            }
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
            if source.needs_trial(bundle) {
                source.waiting.retain(|other| other != bundle);
                self.bundles.remove(bundle);
            }
            return admitted;
        }
        if source.needs_trial(bundle) {
            match stage() {
                Some(Stage::Acquiring { .. }) => return admitted,
                stage => source.end_trial(bundle, matches!(stage, Some(Stage::Acquired { .. }))),
            }
        }
        self.bundles.remove(bundle);
        source.arriving -= 1;
        for _ in 0..source.waiting.len() {
            if source.arriving >= ARRIVING_MAX {
                break;
            }
            let Some(next) = source.waiting.pop_front() else {
                break;
            };
            if !source.admit(view, &next) {
                source.waiting.push_back(next);
                continue;
            }
            self.bundles.insert(next.clone(), (from.clone(), true));
            admitted.push(next);
        }
        admitted
    }

    /// Forgets the idle sources. A drain that still runs keeps the results of its trials.
    pub(crate) fn forget_idle(&mut self, view: &BrokerView) {
        self.sources
            .retain(|broker, source| source.arriving > 0 || view.is_standby(broker));
    }
}

/// The bundles that one trial stands for: a namespace, or all partitions of a job.
fn group_of(bundle: &BundleId) -> &str {
    let namespace = bundle.namespace();
    namespace.job().map_or(namespace.as_str(), |(job, _)| job)
}
