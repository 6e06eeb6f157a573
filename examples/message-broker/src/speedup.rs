//! Balancing in compressed time, for demonstrations and tests. Leave this out of your own service.

use super::Error;
use deedbook::balance::{self, Balancer, LeaderBalancer, Schedule};
use deedbook::planner::avg::{self, AvgShedder};
use deedbook::planner::{ClusterLoad, Constraints, Context, Findings, Plan, Shedder};

/// The default balancer of `balance_by_traffic`, with its times divided by `factor`.
pub(super) fn balancer(factor: u32) -> Result<LeaderBalancer, Error> {
    let shedder = AvgShedder::new(avg::Config {
        message_rate_min: 0.0,
        throughput_min: 0.0,
        ..avg::Config::default()
    })?;
    let mut limits = balance::Config::default();
    limits.cool_down /= factor;
    let mut schedule = Schedule::default();
    schedule.interval /= factor;
    schedule.report_ttl /= factor;
    schedule.roll_out_pause = schedule.interval;
    let balancer = Balancer::new(Box::new(FastShedder { shedder, factor }), limits);
    Ok(LeaderBalancer::new(balancer, schedule))
}

/// Tells the strategy that more time has passed, so that its averages forget as much faster.
#[derive(Clone, Debug)]
struct FastShedder {
    shedder: AvgShedder,
    factor: u32,
}

impl Shedder for FastShedder {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        self.shedder.plan(load, constraints)
    }

    fn plan_with(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) -> Plan {
        let mut context = context.clone();
        context.elapsed = context.elapsed.map(|time| time * self.factor);
        context.observed = context.observed.map(|time| time * self.factor);
        self.shedder.plan_with(load, constraints, &context)
    }

    fn findings(&self) -> Option<&Findings> {
        self.shedder.findings()
    }

    fn spread_tolerated(&self) -> Option<f64> {
        self.shedder.spread_tolerated()
    }

    fn noise(&self) -> f64 {
        self.shedder.noise()
    }

    fn settings_json(&self) -> Option<String> {
        self.shedder.settings_json()
    }
}
