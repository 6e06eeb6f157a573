//! Puts the reasons of a round into its plan.

use super::headroom::Pool;
use super::layout::Layout;
use super::round::{CHECKS_MAX, Round};
use crate::ids::{BundleId, Namespace};
use crate::planner::common::model::Step;
use crate::planner::{Headroom, KeepReason, Plan, StopReason};

impl Round<'_> {
    /// Returns the worst case for each kind of failure that the setting `survive` lists.
    pub(super) fn headroom(&self) -> Vec<Headroom> {
        let mut pools = Pool::required(&self.model, &self.layouts);
        pools.push(Pool::whole(&self.model));
        let badness = |headroom: &Headroom| headroom.points.unwrap_or(f64::INFINITY);
        let worst = self.config.survive.iter().filter_map(|domain| {
            let losses = pools
                .iter()
                .filter_map(|pool| pool.worst(&self.model, self.config, domain));
            losses.max_by(|a, b| badness(a).total_cmp(&badness(b)))
        });
        worst.collect()
    }

    /// Returns the namespaces that break one of their placement rules.
    pub(super) fn misplaced(&self) -> Vec<Namespace> {
        let broken = self.layouts.iter().filter(|(_, layout)| layout.is_broken());
        broken.map(|(namespace, _)| (*namespace).clone()).collect()
    }

    /// Returns the namespaces that stay spread unevenly because a broker would be overloaded.
    pub(super) fn yielded(&self) -> Vec<Namespace> {
        let is_skewed =
            |namespace: &&Namespace| self.layouts.get(*namespace).is_some_and(Layout::is_skewed);
        self.yielded.iter().filter(is_skewed).cloned().collect()
    }

    /// Returns the plan. `reason_to_wait` is set if the round did not balance load.
    pub(super) fn finish(mut self, reason_to_wait: Option<&StopReason>) -> Plan {
        let sources: Vec<_> = self.model.steps.iter().map(|step| step.from).collect();
        for (from, trigger) in sources.into_iter().zip(std::mem::take(&mut self.triggers)) {
            self.model.verdict(from).triggered.get_or_insert(trigger);
        }
        let nodes = self.model.coldest_first();
        let reasons = nodes.map(|node| {
            (
                node,
                reason_to_wait.cloned().or_else(|| self.stop_reason(node)),
            )
        });
        for (node, reason) in reasons.collect::<Vec<_>>() {
            let gives = self.model.verdict(node).triggered.is_some();
            let explains = self.config.explain_bundles;
            let mut kept = Vec::new();
            if reason.is_none() || gives && explains {
                kept = self.kept(node, reason.as_ref());
            }
            let reason = reason.unwrap_or_else(|| self.obstacle(node, &kept));
            let verdict = self.model.verdict(node);
            verdict.stopped = (!gives).then_some(reason);
            if explains {
                verdict.kept = kept;
            }
        }
        self.model.plan
    }

    /// Returns why the broker at `node` sheds no further bundle. Returns `None` if the cause lies
    /// with its individual bundles, which `obstacle` then summarizes.
    fn stop_reason(&self, node: usize) -> Option<StopReason> {
        let points = self.score(node);
        let level = self.targets.level;
        if !self.targets.is_hot(self.model.node(node)) {
            Some(StopReason::NearLevel { points, level })
        } else if self.model.is_full() {
            Some(StopReason::BudgetSpent {
                moves: self.model.moves_max,
            })
        } else if self.model.node(node).moves_left == 0 {
            Some(StopReason::BrokerBudgetSpent)
        } else {
            (self.checks_left == 0).then_some(StopReason::OutOfSteps { steps: CHECKS_MAX })
        }
    }

    /// Returns the bundles that stay on the broker `from`, each with the reason. Where that depends
    /// on the destination, the coldest broker is assumed.
    fn kept(&mut self, from: usize, stopped: Option<&StopReason>) -> Vec<(BundleId, KeepReason)> {
        let coldest = self.colder(from).next();
        let mut items: Vec<_> = self.model.node(from).items().collect();
        items.retain(|item| !self.model.is_moving(item));
        let kept = items.into_iter().map(|item| {
            let rule = self
                .model
                .keep(&item)
                .unwrap_or_else(|| match (stopped, coldest) {
                    _ if item.points == 0.0 => KeepReason::Weightless,
                    (None, Some(to)) => self
                        .check(&Step { item, from, to })
                        .err()
                        .unwrap_or(KeepReason::NotReached),
                    (None, None) => KeepReason::WouldNotGain,
                    (Some(StopReason::BudgetSpent { .. } | StopReason::BrokerBudgetSpent), _) => {
                        KeepReason::CountReached
                    }
                    (Some(StopReason::OutOfSteps { .. }), _) => KeepReason::NotReached,
                    (Some(_), _) => KeepReason::NotNeeded,
                });
            (item.bundle.clone(), rule)
        });
        kept.collect()
    }

    /// Returns the stop reason of a hot broker that summarizes `kept`, the reasons why its
    /// individual bundles stay.
    fn obstacle(&self, node: usize, kept: &[(BundleId, KeepReason)]) -> StopReason {
        let points = self.score(node);
        let level = self.targets.level;
        let metric = self.model.name(self.model.node(node).fullest());
        let told = kept.iter().find_map(|(_, rule)| match rule {
            KeepReason::NoLegalDestination { .. } => Some(StopReason::NoLegalDestination),
            KeepReason::NoRoom => Some(StopReason::NoRoom),
            KeepReason::WithinNoise { .. } => Some(StopReason::WithinNoise),
            _ => None,
        });
        told.unwrap_or(StopReason::NothingPays {
            metric,
            points,
            level,
        })
    }
}
