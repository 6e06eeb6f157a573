//! The bundles that a plan or a drain does not cover.

use super::drained::Drained;
use crate::text::count;
use deedbook::ids::BrokerId;
use deedbook::planner::{ClusterLoad, Constraints};
use deedbook::pulsar::reports::{Issue, Note};
use std::collections::BTreeMap;

/// How many brokers a sentence names.
const NAMES_MAX: usize = 3;

/// What the input says about bundles that it does not describe.
#[derive(Debug)]
pub(super) struct Coverage<'a> {
    load: &'a ClusterLoad,
    constraints: &'a Constraints,
    /// How many bundles each broker has that the input does not name.
    unnamed: BTreeMap<BrokerId, u64>,
}

impl<'a> Coverage<'a> {
    pub(super) fn new(load: &'a ClusterLoad, constraints: &'a Constraints, notes: &[Note]) -> Self {
        let mut unnamed: BTreeMap<BrokerId, u64> = BTreeMap::new();
        for Note { broker, what } in notes {
            let more = match what {
                Issue::BusiestOnly { published, count } => count.saturating_sub(*published as u64),
                Issue::BundlesUnknown { count } => *count,
                Issue::BadBundle { .. } => 1,
                _ => continue,
            };
            let sum = unnamed.entry(broker.clone()).or_default();
            *sum = sum.saturating_add(more);
        }
        Self {
            load,
            constraints,
            unnamed,
        }
    }

    /// Sentences on what is left out: by the drain if there is one, otherwise by the plan.
    pub(super) fn gaps(&self, drained: &Drained) -> Vec<String> {
        if self.constraints.drained.is_empty() {
            return Vec::from_iter(self.of_plan());
        }
        let brokers = self.constraints.drained.iter();
        let mut left = brokers.filter_map(|broker| self.left_on(broker, drained));
        let mut sentences = Vec::from_iter(left.by_ref().take(NAMES_MAX));
        if let rest @ 1.. = left.count() {
            sentences.push(format!(
                "Bundles also stay on {}.",
                count(rest, "other broker")
            ));
        }
        sentences
    }

    fn left_on(&self, broker: &BrokerId, drained: &Drained) -> Option<String> {
        let bundles = &self.load.brokers.get(broker)?.bundles;
        let kept = drained.kept.iter();
        let kept = kept.filter(|of| bundles.contains_key(&of.bundle)).count() as u64;
        let unnamed = self.unnamed.get(broker).copied().unwrap_or(0);
        let why = match (kept, unnamed) {
            (0, 0) => return None,
            (_, 0) => "pinned, or without a destination".to_owned(),
            (0, _) => "not named in the input".to_owned(),
            _ => format!("{kept} cannot move, {unnamed} not named in the input"),
        };
        let left = count(kept.saturating_add(unnamed), "bundle");
        Some(format!(
            "The drain is incomplete: it leaves {left} on {broker} ({why})."
        ))
    }

    fn of_plan(&self) -> Option<String> {
        let named = || {
            self.load
                .brokers
                .values()
                .flat_map(|of| of.bundles.values())
        };
        let known = named().flatten().count() as u64;
        let unnamed = self.unnamed.values();
        let all = unnamed.fold(named().count() as u64, |sum, of| sum.saturating_add(*of));
        (known < all).then(|| {
            let all = count(all, "bundle");
            format!("The plan covers {known} of {all}: the input has no load for the rest.")
        })
    }
}
