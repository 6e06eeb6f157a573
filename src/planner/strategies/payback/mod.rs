//! The payback strategy: balances lasting load in any metric, by moves that repay their cost.

mod config;
mod distribute;
mod explain;
mod forecast;
mod headroom;
mod layout;
mod placement;
mod places;
mod price;
mod repair;
mod round;
mod search;
mod surge;
mod targets;
mod wait;

pub use config::Config;
pub use forecast::Forecast;
pub use places::{Places, Selector};

use crate::ids::BrokerId;
use crate::planner::common::model::Observer;
use crate::planner::strategies::two_modes::with_settings;
use crate::planner::{
    ClusterLoad, Constraints, Context, Findings, Placement, Plan, Shedder, StopReason,
};
use placement::ByPlaces;
use round::Round;
use std::collections::BTreeMap;
use surge::Surge;

/// Balances by whatever brokers report: resources, [metrics](crate::planner::Metric) of the
/// application or, without any, the number of bundles.
///
/// A round has four steps:
///
/// 1. It estimates the load that will last: bursts do not count, and the rest is smoothed.
/// 2. It enforces the placement rules ([`Places`]), and keeps headroom for failures.
/// 3. If the cluster is uneven, the hottest broker sheds to the coldest, as long as a move repays
///    its cost in time.
/// 4. It distributes bundles that keep bursting together.
///
/// `examples/own_numbers.rs` shows a plan.
#[derive(Clone, Debug, Default)]
pub struct PaybackPlanner {
    config: Config,
    observer: Observer,
    surge: Surge,
    /// How many rounds ago each broker last owned a bundle. An entry is dropped after
    /// `restart_rounds` rounds.
    emptied: BTreeMap<BrokerId, u32>,
    findings: Findings,
}

with_settings!(PaybackPlanner);

impl Shedder for PaybackPlanner {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        self.plan_with(load, constraints, &Context::default())
    }

    fn plan_with(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) -> Plan {
        let config = &self.config;
        let smoothing = config.smoothing(context.elapsed);
        let mut model =
            self.observer
                .model((load, constraints, context), &config.scoring(), smoothing);
        self.emptied.retain(|_, rounds| {
            *rounds = rounds.saturating_add(1);
            *rounds <= config.restart_rounds
        });
        let owners = load
            .brokers
            .iter()
            .filter(|(_, report)| !report.bundles.is_empty());
        self.emptied.extend(owners.map(|(id, _)| (id.clone(), 0)));
        let mut restarts = false;
        for (broker, _) in self.emptied.iter().filter(|(_, rounds)| **rounds > 0) {
            model.hold(broker, StopReason::Restarted);
            restarts |= load.brokers.contains_key(broker);
        }
        self.surge.observe(&model, smoothing);
        let scores = model.scores();
        model.admit_newcomers(&context.newcomers);
        let config = config.for_round(&model, context);
        let mut round = Round::new(&config, context, model, &self.surge);
        round.repair();
        // Older reports do not show yet where the bundles of a broker that has just left went.
        let is_blind = self.emptied.values().any(|rounds| *rounds == 1)
            && load.brokers.values().any(|report| !report.age.is_zero());
        let pause = (restarts && round.can_wait()).then_some(StopReason::RollingRestart);
        let pause = pause.or(is_blind.then_some(StopReason::Unsettled));
        let reason_to_wait = round.reason_to_wait(context).or(pause.clone());
        if reason_to_wait.is_none() {
            round.even_out();
        }
        if pause.is_none() {
            round.distribute_surge();
        }
        self.findings = Findings {
            scores,
            headroom: round.headroom(),
            misplaced: round.misplaced(),
            yielded: round.yielded(),
        };
        let plan = round.finish(reason_to_wait.as_ref());
        self.observer.await_reports(plan)
    }

    fn findings(&self) -> Option<&Findings> {
        Some(&self.findings)
    }

    fn settings_json(&self) -> Option<String> {
        let strategy = crate::planner::Strategy::Payback;
        crate::planner::shedder::to_json(strategy, &self.config)
    }

    fn spread_tolerated(&self) -> Option<f64> {
        Some(self.config.trigger_points)
    }

    fn noise(&self) -> f64 {
        self.observer.noise()
    }

    fn counts_bundles(&self) -> bool {
        true
    }

    fn places_by_labels(&self) -> bool {
        !self.config.places.is_empty()
    }

    fn placement(&self, given: Option<Box<dyn Placement>>) -> Option<Box<dyn Placement>> {
        Some(Box::new(ByPlaces::new(self.config.clone(), given)))
    }
}
