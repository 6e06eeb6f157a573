//! Builds the model of each round from current and earlier reports.

use super::cluster::Model;
use super::dimension::Report;
use super::estimator::Estimator;
use super::level::Smoothing;
use super::scoring::Scoring;
use crate::planner::common::unsettled::UnreportedMoves;
use crate::planner::{ClusterLoad, Constraints, Context, Plan, StopReason};

/// What a strategy remembers of loads and of its own moves.
#[derive(Clone, Debug, Default)]
pub(in crate::planner) struct Observer {
    estimator: Estimator,
    unreported: UnreportedMoves,
}

impl Observer {
    pub(in crate::planner) const fn noise(&self) -> f64 {
        self.estimator.noise()
    }

    /// Records one round of reports, and returns the model to plan on. Brokers whose reports do not
    /// show an earlier move yet may neither shed nor receive.
    pub(in crate::planner) fn model<'a>(
        &'a mut self,
        (load, constraints, context): (&'a ClusterLoad, &'a Constraints, &'a Context),
        scoring: &Scoring,
        smoothing: Smoothing,
    ) -> Model<'a> {
        let reports = Report::all(load, &context.profiles);
        let dimensions = scoring.dimensions(&reports);
        let nodes = self
            .estimator
            .observe(&reports, &dimensions, smoothing, context.noise);
        let mut model = Model::new(
            (load, constraints, &context.budget),
            dimensions,
            nodes,
            scoring.limit_points,
        );
        for broker in self.unreported.unsettled(load) {
            model.hold(&broker, StopReason::Unsettled);
        }
        model
    }

    /// Remembers the moves of a plan until the reports show them.
    pub(in crate::planner) fn await_reports(&mut self, plan: Plan) -> Plan {
        self.unreported.add(&plan.moves);
        plan
    }
}
