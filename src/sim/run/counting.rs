//! Detects whether a strategy is still waiting for an imbalance to last enough rounds, so that a
//! run does not end just before the strategy would act.

use crate::ids::{BrokerId, BundleId};
use crate::planner::split::{NoSplitReason, SplitPlan};
use crate::planner::{Plan, StopReason};
use std::collections::BTreeSet;

/// Tracks the brokers and bundles for which the shedder or the splitter is counting rounds above a
/// threshold before it acts. It is reset whenever the cluster changes.
#[derive(Debug, Default)]
pub(super) struct Counting {
    brokers: Counts<BrokerId>,
    bundles: Counts<BundleId>,
}

/// The brokers or bundles whose count of rounds above a threshold is running, or has ended without
/// a move or split. Under the same load, a second count would end the same way, so only the first
/// one matters.
#[derive(Debug)]
struct Counts<K> {
    running: BTreeSet<K>,
    ended: BTreeSet<K>,
}

impl Counting {
    /// Records the plans of a round in which nothing changed.
    pub(super) fn observe(&mut self, plan: &Plan, splits: &SplitPlan) {
        let brokers = plan
            .brokers
            .iter()
            .filter(|(_, verdict)| match &verdict.stopped {
                Some(StopReason::TooFewHits { .. }) => true,
                // An even cluster has this reason too, with no hits.
                Some(StopReason::NotUnevenForLong(hits)) => hits.count > 0,
                _ => false,
            });
        self.brokers.observe(brokers.map(|(broker, _)| broker));
        let whole = splits.whole.iter();
        let bundles = whole.filter(|(_, reason)| matches!(reason, NoSplitReason::Hits { .. }));
        self.bundles.observe(bundles.map(|(bundle, _)| bundle));
    }

    /// Whether more rounds of the same load may still lead to a move or a split.
    pub(super) fn is_running(&self) -> bool {
        !self.brokers.running.is_empty() || !self.bundles.running.is_empty()
    }
}

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self {
            running: BTreeSet::new(),
            ended: BTreeSet::new(),
        }
    }
}

impl<K: Clone + Ord> Counts<K> {
    fn observe<'a>(&mut self, waiting: impl Iterator<Item = &'a K>)
    where
        K: 'a,
    {
        let waiting = waiting.filter(|key| !self.ended.contains(key));
        let waiting: BTreeSet<K> = waiting.cloned().collect();
        self.ended
            .extend(self.running.difference(&waiting).cloned());
        self.running = waiting;
    }
}
