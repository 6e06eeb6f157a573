//! The rounds of a scenario, on any brokers: events happen, the strategy plans, moves and splits
//! are made, and time passes until the next round.

use super::brokers::Brokers;
use super::counting::Counting;
use super::leader::Leader;
use super::loads::Loads;
use super::recorder::{ClusterScores, Recorder};
use super::recording;
use super::results::Round;
use super::slow_moves::SlowMoves;
use crate::balance::MoveReport;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::split::SplitPlan;
use crate::planner::{BrokerVerdict, ClusterLoad, Plan, Shedder, StopReason, Traffic};
use crate::protocol::Exit;
use crate::sim::scenario::{EventKind, Scenario};
use std::collections::BTreeSet;
use std::time::Duration;

/// Runs a scenario round by round on brokers of type `B`, and records the results.
#[derive(Debug)]
pub(super) struct RoundLoop<B> {
    pub(super) brokers: B,
    pub(super) loads: Loads,
    pub(super) recorder: Recorder,
    /// For each round so far, a lower bound on the highest broker score minus the lowest, in
    /// percentage points. `None` if the run does not measure this.
    pub(super) ideal: Option<Vec<f64>>,
    scenario: Scenario,
    pub(super) leader: Leader,
    slow_moves: SlowMoves,
    round: u32,
    /// When this round began, which is the time of its events.
    round_began: Tick,
    /// The scenario time up to which the recorded changes of brokers and bundles have been applied.
    followed: Duration,
    /// The number of consecutive rounds without a move, split, event or pause of balancing.
    quiet: u32,
    counting: Counting,
}

impl<B: Brokers> RoundLoop<B> {
    /// Sets up the scenario on `brokers`: creates the namespaces, assigns every bundle to its
    /// initial owner, and sends the first load reports. Runs no round yet.
    pub(super) fn start(
        scenario: Scenario,
        shedder: Box<dyn Shedder>,
        brokers: B,
    ) -> Result<Self, B::Error> {
        let leader = Leader::new(&scenario, shedder)?;
        let mut rounds = Self {
            brokers,
            loads: Loads::new(&scenario),
            recorder: Recorder::new(&scenario),
            ideal: None,
            scenario,
            leader,
            slow_moves: SlowMoves::default(),
            round: 0,
            round_began: Tick::ZERO,
            followed: Duration::ZERO,
            quiet: 0,
            counting: Counting::default(),
        };
        rounds.assign_all()?;
        rounds.brokers.begin();
        rounds.loads.report(&rounds.brokers);
        Ok(rounds)
    }

    /// Creates the namespaces that exist at the beginning, and assigns each bundle to its owner.
    fn assign_all(&mut self) -> Result<(), B::Error> {
        let later = self.scenario.later.iter().map(BundleId::namespace);
        let later: BTreeSet<&Namespace> = later.collect();
        for (namespace, cuts) in self.scenario.namespaces()? {
            if !later.contains(&namespace) {
                self.brokers.create(namespace, cuts);
            }
        }
        self.brokers.settle()?;
        for (broker, bundles) in &self.scenario.owners {
            for bundle in bundles {
                self.brokers.assign(bundle, broker);
            }
        }
        self.brokers.settle()
    }

    /// Runs the next balancing round and returns its results, or `None` if the scenario has ended.
    pub(super) fn next_round(&mut self) -> Result<Option<Round>, B::Error> {
        if self.is_over() {
            return Ok(None);
        }
        self.round += 1;
        let at = self.brokers.now();
        self.round_began = self.brokers.tick();
        self.recorder.begin_round(at);
        let events = self.apply_events()?;
        self.recorder.scores_before(self.scores());
        self.record_ideal();
        // A round that takes longer than the interval delays the next one.
        let next = at + self.scenario.rounds.interval;
        let is_due = self
            .leader
            .wait_for_round(&mut self.brokers, &mut self.loads, next)?;
        let load = self.loads.known(&self.brokers);
        let planned = is_due.then(|| self.leader.plan(&self.brokers, &self.loads, &load));
        let (plan, split_plan) = match planned.flatten() {
            Some(round) => (round.plan, round.splits),
            None => (paused_plan(&load), SplitPlan::default()),
        };
        self.recorder.record_plan(&plan);
        let moves = self.make_moves(next)?;
        let is_moving = self.slow_moves.is_busy() || !self.leader.balancer.is_idle();
        if !moves.is_empty() {
            let costs = moves
                .iter()
                .filter_map(|report| self.loads.model.move_cost(&report.transfer.bundle));
            self.recorder.record_unavailable(costs.sum());
            let now = self.brokers.now();
            let after = self.scores();
            let table = self.brokers.table();
            let model = &self.loads.model;
            self.recorder
                .record_moves(now, &after, &moves, table, model);
        }
        let splits = self.leader.balancer.take_split_reports();
        if is_due && !is_moving && moves.is_empty() && splits.is_empty() && events.is_empty() {
            self.quiet += 1;
            self.counting.observe(&plan, &split_plan);
        } else {
            self.quiet = 0;
            self.counting = Counting::default();
        }
        self.loads.pass(&mut self.brokers, next)?;
        self.recorder
            .record_unavailable(self.brokers.take_unavailable());
        let entries = self.brokers.entries();
        let rows = self.brokers.table().row_count();
        self.recorder.end_round(entries, rows, self.brokers.tick());
        Ok(Some(Round {
            number: self.round,
            at,
            events,
            load,
            plan,
            moves,
            split_plan,
            splits,
            compacted: None,
        }))
    }

    /// Returns whether the run has reached its maximum number of rounds, or has been quiet for long
    /// enough with no further change to expect.
    fn is_over(&self) -> bool {
        let rounds = &self.scenario.rounds;
        let changes = self.scenario.last_event() > self.round || !self.loads.model.is_constant();
        let is_at_rest = self.quiet >= rounds.quiet && !self.counting.is_running();
        self.round >= rounds.max || (is_at_rest && !changes)
    }

    /// Returns the scenario's maximum number of rounds.
    pub(super) const fn rounds_max(&self) -> u32 {
        self.scenario.rounds.max
    }

    fn record_ideal(&mut self) {
        let Some(ideal) = &mut self.ideal else { return };
        let brokers = &self.brokers;
        let model = &self.loads.model;
        let alive = model.brokers().filter(|broker| brokers.is_alive(broker));
        let served: Vec<_> = alive
            .map(|broker| (broker, brokers.served_by(broker).collect()))
            .collect();
        ideal.push(model.least_spread(&served, &self.scenario.constraints, brokers.now()));
    }

    /// Computes the current scores of all brokers from the load model, without the noise or delay
    /// of reports.
    fn scores(&self) -> ClusterScores {
        let brokers = &self.brokers;
        let model = &self.loads.model;
        self.recorder.scores(|broker| {
            let alive = brokers.is_alive(broker).then_some(broker)?;
            let mut bundles = 0;
            let served = brokers.served_by(alive).inspect(|_| bundles += 1);
            let load = model.broker(alive, served, brokers.now())?;
            let metrics = model.metric_points(|| brokers.served_by(alive), brokers.now());
            Some((load, metrics, bundles))
        })
    }

    /// Applies the events that are due before this round, and waits for the cluster to settle.
    fn apply_events(&mut self) -> Result<Vec<EventKind>, B::Error> {
        self.brokers.begin_round(self.round);
        self.leader.state.history.expire(self.round_began);
        if self.scenario.load.leader_changes.contains(&self.round) {
            self.leader.state.term += 1;
            self.recorder.record_event("the leader changes".to_owned());
        }
        let previous = std::mem::replace(&mut self.followed, self.brokers.now());
        let brokers = &mut self.brokers;
        let loads = &mut self.loads;
        let mut due = recording::follow(&self.scenario, previous, brokers, loads)?;
        due.extend(self.scenario.due(self.round));
        if !due.is_empty() {
            self.brokers.before_events(&mut self.loads);
        }
        for event in &due {
            self.apply(event)?;
            self.recorder.record_event(event.to_string());
        }
        if !due.is_empty() {
            self.brokers.settle()?;
            self.loads.report(&self.brokers);
        }
        Ok(due)
    }

    fn apply(&mut self, event: &EventKind) -> Result<(), B::Error> {
        if !self.leader.balancer.shedder().is_reference() {
            self.brokers
                .use_last(self.leader.state.history.unstable(self.round_began));
        }
        match event {
            EventKind::Lose(broker) => {
                self.loads.reporter.leave(broker);
                self.record_exit(broker, Exit::Crash);
                self.brokers.crash(broker, &mut self.loads)?;
            }
            EventKind::Return(broker) => self.start_broker(broker),
            EventKind::Drain(broker) => self.close_broker(broker)?,
            EventKind::Restart(broker) => {
                self.close_broker(broker)?;
                self.start_broker(broker);
            }
            EventKind::Create(namespace) => {
                let cuts = self.scenario.namespaces()?.remove(namespace).flatten();
                self.brokers.create(namespace.clone(), cuts);
                self.brokers.settle()?;
                let later = self.scenario.later.iter();
                let bundles = later.filter(|bundle| bundle.namespace() == namespace);
                self.brokers
                    .place(bundles.cloned().collect(), &mut self.loads)?;
            }
            EventKind::Traffic(change) => {
                let model = &mut self.loads.model;
                model.multiply(change.of.as_ref(), change.factor);
            }
            EventKind::Topic(topic) => {
                let namespace = topic.namespace.clone();
                let traffic = Traffic::from(topic);
                let model = &mut self.loads.model;
                model.add_topic(namespace, &topic.name, traffic);
            }
            EventKind::Shedder(settings) => {
                self.leader.balancer.decide_by(settings.clone().build()?);
            }
            // `Scenario::due` has replaced this event with restarts of single brokers.
            EventKind::RestartAll(_) => {}
        }
        Ok(())
    }

    fn record_exit(&mut self, broker: &BrokerId, exit: Exit) {
        let history = &mut self.leader.state.history;
        history.on_exit(self.round_began, broker, exit);
    }

    fn start_broker(&mut self, broker: &BrokerId) {
        let history = &mut self.leader.state.history;
        history.on_new_session(broker);
        history.on_arrival(self.round_began, broker);
        // A broker that joins in a recorded history is already running.
        if self.brokers.start(broker) {
            self.loads.reporter.join(self.brokers.now(), broker);
        }
    }

    fn close_broker(&mut self, broker: &BrokerId) -> Result<(), B::Error> {
        self.record_exit(broker, Exit::Graceful);
        // A deploy waits until the new brokers are ready.
        self.brokers.settle()?;
        self.brokers.close(broker, &mut self.loads)?;
        // Placement needs the broker's report until the broker has closed.
        self.loads.reporter.leave(broker);
        Ok(())
    }

    /// Carries out the planned splits and moves, as many at a time as the balancer allows, and
    /// returns the results of the moves that ended. If the scenario has slow or faulty hooks, stops
    /// waiting for moves at the time `next_round`.
    fn make_moves(&mut self, next_round: Duration) -> Result<Vec<MoveReport>, B::Error> {
        let Self {
            leader,
            brokers,
            loads,
            ..
        } = self;
        if !self.scenario.load.hooks.is_empty() {
            return self.slow_moves.make(leader, brokers, loads, next_round);
        }
        while brokers.accept_commands() && leader.submit(brokers, loads)? {}
        brokers.settle()?;
        Ok(leader.balancer.take_reports())
    }
}

/// Returns a plan without moves, for a round that is skipped because balancing pauses after a
/// broker has left.
fn paused_plan(load: &ClusterLoad) -> Plan {
    let mut plan = Plan::default();
    for (broker, report) in &load.brokers {
        let verdict = BrokerVerdict {
            bundles: report.bundles.len(),
            stopped: Some(StopReason::RollingRestart),
            ..BrokerVerdict::default()
        };
        plan.brokers.insert(broker.clone(), verdict);
    }
    plan
}
