//! Connects the leader's balancing loop to the brokers of a scenario, as a `Channel` does for real
//! brokers.

use super::brokers::Brokers;
use super::loads::Loads;
use crate::balance::{
    BalanceCommand, Balancer, ClusterView, LeaderBalancer, Reported, Round, Schedule, Splitter,
};
use crate::clock::Tick;
use crate::ids::Epoch;
use crate::planner::{self, ClusterLoad, Constraints, Plan, Shedder};
use crate::protocol::MemberHistory;
use crate::sim::scenario::Scenario;
use std::time::Duration;

/// The number of reporting intervals after which a load report is stale, as with a broker's default
/// settings.
const REPORT_TTL_INTERVALS: u32 = 3;

/// The simulated leader of a scenario: the real balancing loop, and the cluster state that it
/// reads.
#[derive(Debug)]
pub(super) struct Leader {
    pub(super) balancer: LeaderBalancer,
    pub(super) state: LeaderState,
}

/// The membership history, term and constraints that a real leader reads from its protocol. Here
/// the scenario supplies them, so that runs with and without a protocol make the same decisions.
#[derive(Debug)]
pub(super) struct LeaderState {
    pub(super) history: MemberHistory,
    pub(super) term: u64,
    constraints: Constraints,
}

impl LeaderState {
    fn view<'a>(&'a self, brokers: &'a impl Brokers, loads: &Loads) -> ClusterView<'a> {
        let alive = loads
            .model
            .brokers()
            .filter(|broker| brokers.is_alive(broker));
        ClusterView {
            table: brokers.table(),
            term: Some(Epoch::new(self.term)),
            brokers: alive.cloned().collect(),
            history: &self.history,
            constraints: &self.constraints,
            failures: brokers.failures(),
            protocol: None,
        }
    }
}

impl Leader {
    pub(super) fn new(
        scenario: &Scenario,
        shedder: Box<dyn Shedder>,
    ) -> Result<Self, planner::Error> {
        let schedule = schedule(scenario, &*shedder);
        let mut balancer = Balancer::new(shedder, scenario.balance.clone());
        if let Some((kind, mode)) = scenario.placement {
            balancer = balancer.placing(kind.build(mode, scenario.seed)?);
        }
        let mut balancer = LeaderBalancer::new(balancer, schedule);
        if let Some(splits) = &scenario.splits {
            balancer = balancer.splitting(Splitter::new(splits.clone())?);
        }
        let mut history = MemberHistory::default();
        for broker in scenario.owners.keys() {
            history.add(Tick::ZERO, broker);
        }
        let state = LeaderState {
            history,
            term: 1,
            constraints: scenario.constraints.clone(),
        };
        Ok(Self { balancer, state })
    }

    /// Advances time until the balancer is ready to plan a round. Returns `false` if the round is
    /// postponed to `until` or later.
    pub(super) fn wait_for_round<B: Brokers>(
        &mut self,
        brokers: &mut B,
        loads: &mut Loads,
        until: Duration,
    ) -> Result<bool, B::Error> {
        // A postponed round does not shift the later ones, because events and measures count them.
        self.balancer.schedule_round(brokers.tick());
        loop {
            let cluster = self.state.view(brokers, loads);
            if self.balancer.poll(brokers.tick(), &cluster) {
                return Ok(true);
            }
            let due = self.balancer.next_round().since(Tick::ZERO);
            if due >= until {
                return Ok(false);
            }
            loads.pass(brokers, due)?;
        }
    }

    /// Plans a balancing round from the load reports in `known`, and returns its planned moves and
    /// splits.
    pub(super) fn plan(
        &mut self,
        brokers: &impl Brokers,
        loads: &Loads,
        known: &ClusterLoad,
    ) -> Option<Round> {
        let reports = known.brokers.iter().map(|(broker, load)| Reported {
            broker: broker.clone(),
            load: load.clone(),
            at: Tick::ZERO.after(brokers.now().saturating_sub(load.age)),
        });
        let profiles = loads.model.profiles(known);
        let cluster = self.state.view(brokers, loads);
        let mut round =
            self.balancer
                .run_round(brokers.tick(), &cluster, reports.collect(), profiles)?;
        if self.balancer.shedder().ignores_load() {
            restore_traffic(&mut round.plan, known);
        }
        Some(round)
    }

    /// Updates the balancer with the progress of the moves in flight, and with the failing brokers.
    pub(super) fn track(&mut self, brokers: &impl Brokers, loads: &Loads) {
        let cluster = self.state.view(brokers, loads);
        self.balancer.track_cluster(brokers.tick(), &cluster);
    }

    /// Submits the splits and moves that are due to the brokers, and passes their results to the
    /// balancer. Returns whether a move ended.
    pub(super) fn submit<B: Brokers>(
        &mut self,
        brokers: &mut B,
        loads: &mut Loads,
    ) -> Result<bool, B::Error> {
        let mut splits = Vec::new();
        let mut transfers = Vec::new();
        for command in self.balancer.due() {
            match command {
                BalanceCommand::Split(order) => splits.push(order),
                BalanceCommand::Move(transfer) => transfers.push(transfer),
            }
        }
        if !splits.is_empty() {
            for (bundle, answer) in brokers.split(splits)? {
                self.balancer.on_answer(brokers.tick(), &bundle, answer);
            }
        }
        if self.balancer.is_idle() {
            return Ok(false);
        }
        let ended = brokers.transfer(transfers, loads)?;
        let has_ended = !ended.is_empty();
        for (bundle, answer) in ended {
            self.balancer.on_answer(brokers.tick(), &bundle, answer);
        }
        Ok(has_ended)
    }
}

fn schedule(scenario: &Scenario, shedder: &dyn Shedder) -> Schedule {
    let default = if shedder.is_reference() {
        Schedule::default()
    } else {
        Schedule::with_pause()
    };
    // A scenario cannot set the TTL, and slow reporting must not make every report stale.
    let reporting = &scenario.reporting;
    let report_ttl = reporting.interval * REPORT_TTL_INTERVALS + reporting.delay;
    Schedule {
        interval: scenario.rounds.interval,
        report_ttl: report_ttl.max(default.report_ttl),
        reports_kept: usize::MAX,
        roll_out_pause: scenario
            .load
            .roll_out_pause
            .unwrap_or(default.roll_out_pause),
    }
}

/// Sets the load of each planned move to its bundle's reported traffic. A strategy that balances by
/// count treats all bundles as equal, but the results of a run should show their real traffic.
fn restore_traffic(plan: &mut Plan, known: &ClusterLoad) {
    for planned in &mut plan.moves {
        let report = known.brokers.get(&planned.from);
        let load = report.and_then(|report| *report.bundles.get(&planned.bundle)?);
        planned.load = load.unwrap_or_default().short_term;
    }
}
