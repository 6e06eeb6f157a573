//! The second step of a round: the plan. It needs no table.

use super::Balancer;
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::{
    ClusterLoad, Constraints, Context, Findings, Placement, Plan, Shedder, plan_round,
};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// A copy of the strategy and its input, which plans without the balancer. If it never returns, or
/// its plan comes too late, the balancer is unchanged.
#[derive(Debug)]
pub(in crate::balance) struct Planner {
    shedder: Box<dyn Shedder>,
    context: Context,
    on_hold: BTreeSet<BrokerId>,
}

impl Planner {
    pub(in crate::balance) fn plan(
        &mut self,
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> (Plan, Option<Findings>) {
        let constraints = excluding(constraints, &self.on_hold);
        plan_round(&mut *self.shedder, corrected, &constraints, &self.context)
    }
}

impl Balancer {
    pub(in crate::balance) fn planner(&self) -> Planner {
        Planner {
            shedder: self.shedder.boxed_clone(),
            context: self.context.clone(),
            on_hold: self.on_hold.clone(),
        }
    }

    /// Plans like the next round, without changing anything. Leaves open destinations open.
    pub(in crate::balance) fn dry_run(
        &self,
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        self.planner().plan(corrected, constraints).0
    }

    /// Plans on this thread.
    pub(in crate::balance) fn plan(
        &mut self,
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        let excluded = excluding(constraints, &self.on_hold);
        let planned = plan_round(&mut *self.shedder, corrected, &excluded, &self.context);
        self.complete(planned, corrected, constraints)
    }

    /// Takes over the plan of a [`Planner`], and what its strategy has learned.
    pub(in crate::balance) fn adopt(
        &mut self,
        planner: Planner,
        planned: (Plan, Option<Findings>),
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        self.shedder = planner.shedder;
        self.complete(planned, corrected, constraints)
    }

    /// Records a round, and chooses the destinations that its plan leaves open.
    fn complete(
        &mut self,
        (mut plan, findings): (Plan, Option<Findings>),
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        let constraints = excluding(constraints, &self.on_hold);
        self.findings = findings;
        self.first_round.get_or_insert(self.now);
        self.last_round = Some(self.now);
        self.destinations = self.usable(corrected).cloned().collect();
        self.queue.retain(|transfer| {
            let is_drained = |to: &BrokerId| constraints.drained.contains(to);
            constraints.keep(&transfer.bundle).is_none() && !transfer.to.iter().any(is_drained)
        });
        if let Some(placement) = &mut self.placement {
            let mut constraints = constraints.into_owned();
            if !self.shedder.is_reference() {
                let avoided = self.context.avoided.keys();
                constraints.drained.extend(avoided.cloned());
            }
            placement.constrain(constraints);
            placement.observe_profiles(&self.context.profiles);
            placement.observe(corrected);
            plan.place(corrected, placement);
            placement.adopt(&plan);
        }
        plan
    }

    /// Limits the moves to each broker in a crash loop to the part of its share that it has earned.
    /// One that has that part is left out of the round, unless it has a whole share to shed from.
    pub(super) fn limit_unstable_brokers(&mut self, now: Tick, load: &ClusterLoad) {
        self.members.update(now);
        self.on_hold.clear();
        let total: usize = load
            .brokers
            .values()
            .map(|report| report.bundles.len())
            .sum();
        let share = total as f64 / load.brokers.len() as f64;
        for (broker, report) in &load.brokers {
            let (trust, held) = (self.members.trust(now, broker), report.bundles.len());
            if trust >= 1.0 || held as f64 >= share {
                continue;
            }
            let budget = &mut self.context.budget;
            match ((share * trust) as usize).saturating_sub(held) {
                0 => _ = self.on_hold.insert(broker.clone()),
                room => {
                    _ = budget
                        .brokers
                        .insert(broker.clone(), room.min(budget.of(broker)))
                }
            }
        }
    }
}

/// The constraints under which these brokers neither shed nor receive.
fn excluding<'a>(
    constraints: &'a Constraints,
    brokers: &BTreeSet<BrokerId>,
) -> Cow<'a, Constraints> {
    let mut constraints = Cow::Borrowed(constraints);
    if !brokers.is_empty() {
        constraints.to_mut().drained.extend(brokers.iter().cloned());
    }
    constraints
}
