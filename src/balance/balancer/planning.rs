//! The second step of a round: the plan. It needs no table.

use super::Balancer;
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::{
    ClusterLoad, Constrained, Constraints, Context, Findings, Placement, Plan, Shedder, StopReason,
    plan_round,
};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The part of the balancer that makes plans: the strategy with its memory of earlier rounds, and
/// the optional placement.
#[derive(Debug)]
pub(super) struct Planning {
    pub(super) shedder: Box<dyn Shedder>,
    /// A copy of the shedder before its first round.
    fresh: Box<dyn Shedder>,
    pub(super) placement: Option<Constrained>,
    pub(super) findings: Option<Findings>,
    /// When the first round that the strategy remembers began.
    pub(super) first_round: Option<Tick>,
    pub(super) last_round: Option<Tick>,
}

/// A copy of the strategy and its input, which can plan a round without access to the balancer. The
/// balancer is therefore unchanged if the strategy never returns, or its plan comes too late.
#[derive(Debug)]
pub(in crate::balance) struct Planner {
    shedder: Box<dyn Shedder>,
    context: Context,
    on_hold: BTreeSet<BrokerId>,
}

/// What a strategy returns for a round, before the balancer adopts it.
#[derive(Debug)]
pub(in crate::balance) struct Proposal {
    pub(in crate::balance) plan: Plan,
    findings: Option<Findings>,
}

impl Planning {
    pub(super) fn new(shedder: Box<dyn Shedder>) -> Self {
        Self {
            fresh: shedder.boxed_clone(),
            shedder,
            placement: None,
            findings: None,
            first_round: None,
            last_round: None,
        }
    }

    pub(super) fn replace(&mut self, shedder: Box<dyn Shedder>) {
        self.fresh = shedder.boxed_clone();
        self.shedder = shedder;
        self.first_round = None;
    }

    /// Clears the strategy's memory.
    pub(super) fn reset(&mut self) {
        self.shedder = self.fresh.boxed_clone();
        self.first_round = None;
    }

    fn on_round(&mut self, now: Tick, findings: Option<Findings>) {
        self.findings = findings;
        self.first_round.get_or_insert(now);
        self.last_round = Some(now);
    }

    /// Chooses the destinations that a plan leaves open, if there is a placement.
    fn place(
        &mut self,
        plan: &mut Plan,
        corrected: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) {
        let Some(placement) = &mut self.placement else {
            return;
        };
        let mut constraints = constraints.clone();
        if !self.shedder.is_reference() {
            constraints.drained.extend(context.avoided.keys().cloned());
        }
        placement.constrain(constraints);
        placement.observe_profiles(&context.profiles);
        placement.observe(corrected);
        plan.place(corrected, placement);
        placement.adopt(plan);
    }
}

impl Planner {
    pub(in crate::balance) fn plan(
        &mut self,
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> Proposal {
        plan_without(
            &self.on_hold,
            &mut *self.shedder,
            corrected,
            constraints,
            &self.context,
        )
    }
}

impl Balancer {
    pub(in crate::balance) fn planner(&self) -> Planner {
        Planner {
            shedder: self.shedder().boxed_clone(),
            context: self.context.clone(),
            on_hold: self.rollout.on_hold.clone(),
        }
    }

    /// Plans and records a round on the calling thread, without copying the strategy.
    pub(in crate::balance) fn plan(
        &mut self,
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        let planned = plan_without(
            &self.rollout.on_hold,
            &mut *self.planning.shedder,
            corrected,
            constraints,
            &self.context,
        );
        self.complete(planned, corrected, constraints)
    }

    /// Adopts the plan of a [`Planner`], and its strategy's new state.
    pub(in crate::balance) fn adopt(
        &mut self,
        planner: Planner,
        planned: Proposal,
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        self.planning.shedder = planner.shedder;
        self.complete(planned, corrected, constraints)
    }

    /// Records a round, and chooses the destinations that its plan leaves open.
    fn complete(
        &mut self,
        Proposal { mut plan, findings }: Proposal,
        corrected: &ClusterLoad,
        constraints: &Constraints,
    ) -> Plan {
        let constraints = excluding(constraints, &self.rollout.on_hold);
        self.planning.on_round(self.now, findings);
        self.avoidance.on_round();
        self.queue.destinations = self.usable(corrected).cloned().collect();
        self.queue.drop_forbidden(&constraints);
        self.planning
            .place(&mut plan, corrected, &constraints, &self.context);
        plan
    }
}

/// Plans a round without the brokers that are on hold.
fn plan_without(
    on_hold: &BTreeSet<BrokerId>,
    shedder: &mut dyn Shedder,
    load: &ClusterLoad,
    constraints: &Constraints,
    context: &Context,
) -> Proposal {
    let (mut plan, findings) = plan_round(shedder, load, &excluding(constraints, on_hold), context);
    for broker in on_hold.difference(&constraints.drained) {
        if let Some(verdict) = plan.brokers.get_mut(broker) {
            verdict.stopped = Some(StopReason::OnHold);
        }
    }
    Proposal { plan, findings }
}

/// Returns the constraints with `brokers` marked as drained, so that they neither shed nor receive
/// bundles.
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
