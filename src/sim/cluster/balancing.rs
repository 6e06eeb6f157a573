//! Balancing by the library's own rounds, under load that changes all the time: the leader moves
//! bundles and splits them, or owners split their own.

use super::event::Event;
use super::node::Life;
use super::node_id::NodeId;
use super::outcome::Outcome;
use super::state::SimulatedCluster;
use super::workload::SplitBy;
use crate::balance::{
    Balancer, Config, LeaderBalancer, MergeConfig, MergeStep, Reported, RoundInput, Schedule,
    Splitter,
};
use crate::ids::{BrokerId, BundleId};
use crate::planner::payback::Places;
use crate::planner::split::{TopicLoad, Topics};
use crate::planner::{
    BrokerLoad, ClusterLoad, LoadReport, Mode, Profiles, Settings, Strategy, Traffic,
};
use crate::protocol::{Answer, Ask, Protocol, Request, Ticket};
use crate::sim::dice::{Dice, Span};
use std::sync::Arc;
use std::time::Duration;

/// How many topics each bundle has.
const TOPICS: u32 = 8;

/// What a round of balancing reads at one process.
struct ProcessInput<'a> {
    cluster: &'a SimulatedCluster,
    id: NodeId,
}

impl RoundInput for ProcessInput<'_> {
    fn read<T>(&self, read: impl FnOnce(&Protocol) -> T) -> T {
        read(&self.cluster.node(self.id).protocol)
    }

    fn reports(&self) -> Vec<Reported> {
        self.cluster.reports_at(self.id)
    }

    /// Two zones, and a metric that is as wrong as the processor's usage.
    fn profiles(&self) -> Profiles {
        let zones = ["0", "1"].into_iter().cycle();
        let reports = self.cluster.reports.arrived.iter().zip(zones);
        let profiles = reports.map(|((broker, (_, load)), zone)| {
            let usage = load.cpu.map_or(0.0, |of| of.usage);
            let report = LoadReport::new().label("zone", zone).usage("queue", usage);
            (broker.clone(), Arc::new(report.profile))
        });
        profiles.collect()
    }
}

impl SimulatedCluster {
    /// Sends the load reports, runs a round at each process that acts as leader, and schedules the
    /// next one.
    pub(super) fn balance(&mut self) {
        let Some(every) = self.workload.as_ref().map(|work| work.balance_every) else {
            return;
        };
        let again = self.dice.between(every);
        self.queue.schedule(again, Event::Balance);
        self.report_loads();
        for id in (0..self.nodes.len()).map(NodeId) {
            let node = self.node(id);
            let leads = node.life == Life::Running && node.protocol.acting_epoch().is_some();
            let balancer = self.balancing.balancers.remove(&id);
            if leads && let Some(balancer) = balancer.or_else(|| self.new_balancer(every)) {
                self.balance_at(id, balancer);
            }
            self.split_at(id);
        }
    }

    fn new_balancer(&mut self, every: Span) -> Option<LeaderBalancer> {
        let strategy = *self.dice.pick(&Vec::from_iter(Strategy::all()))?;
        let mut settings = strategy.settings(Mode::Safe);
        if let Settings::Payback(config) = &mut settings {
            let any = Places::default;
            let places = [
                any().spread("zone"),
                any().require("zone", ["0"]),
                any().prefer("zone", ["1"]),
            ];
            config.places = self
                .table()
                .facts()
                .namespaces
                .keys()
                .cloned()
                .zip(places)
                .collect();
            config.burst_time = every.max;
        }
        let shedder = settings.build().ok()?;
        let config = Config {
            cool_down: every.max * 2,
            ..Config::default()
        };
        let schedule = Schedule {
            interval: every.max,
            report_ttl: every.max * 3,
            ..Schedule::default()
        };
        let balancer = LeaderBalancer::new(Balancer::new(shedder, config), schedule);
        let work = self.workload.as_ref()?;
        let balancer = balancer.merging(MergeConfig {
            small_for: Duration::ZERO,
            namespace_bundles_min: 2,
            ..MergeConfig::default()
        });
        Some(match work.split_by {
            SplitBy::Leader => balancer.splitting(Splitter::new(work.split_config()).ok()?),
            SplitBy::Owners => balancer,
        })
    }

    fn balance_at(&mut self, id: NodeId, mut balancer: LeaderBalancer) {
        let node = self.node(id);
        let (broker, now) = (node.broker.clone(), node.clock.local(self.queue.now()));
        balancer.run(now, &ProcessInput { cluster: self, id });
        let (due, merges) = (balancer.due(), balancer.due_merges());
        self.balancing.balancers.insert(id, balancer);
        for step in merges {
            let ticket = self.next_ticket();
            match step {
                MergeStep::Move(transfer) => self.submit(&broker, ticket, transfer.request(), None),
                MergeStep::Merge(merge) => self.submit_ask(&broker, ticket, Ask::Merge(merge)),
            }
        }
        for command in due {
            self.ask_for(id, &broker, command.bundle(), command.request());
        }
    }

    /// Splits a broker's own bundles, if owners do that.
    fn split_at(&mut self, id: NodeId) {
        let splitter = self.balancing.splitters.remove(&id);
        let work = self.workload.as_ref();
        let Some(work) = work.filter(|work| work.split_by == SplitBy::Owners) else {
            return;
        };
        let config = work.split_config();
        let node = self.nodes.get(id.0).expect("nodes are never removed");
        let (Life::Running, Some((broker, load))) = (node.life, self.own_report(id)) else {
            return;
        };
        let Some(mut splitter) = splitter.or_else(|| Splitter::new(config).ok()) else {
            return;
        };
        let topics = draw_topics(&mut self.dice, &load);
        let load = ClusterLoad {
            brokers: [(broker.clone(), load)].into(),
            ..ClusterLoad::default()
        };
        splitter.round(node.protocol.table(), load, topics);
        let due = splitter.due();
        self.balancing.splitters.insert(id, splitter);
        for order in due {
            self.ask_for(id, &broker, &order.split.bundle, order.request());
        }
    }

    fn ask_for(&mut self, id: NodeId, broker: &BrokerId, bundle: &BundleId, request: Request) {
        let ticket = self.next_ticket();
        self.balancing.asked.insert(ticket, (id, bundle.clone()));
        self.submit(broker, ticket, request, None);
    }

    /// Gives the balancer the outcome of a move or a split that it asked for.
    pub(super) fn on_balance_request_ended(&mut self, ticket: Ticket, outcome: &Outcome) {
        let Some((id, bundle)) = self.balancing.asked.remove(&ticket) else {
            return;
        };
        let now = self.node(id).clock.local(self.queue.now());
        let answer = match outcome {
            Outcome::Answered(answer) => answer.clone(),
            Outcome::Lost => Answer::Closed,
        };
        if let Some(splitter) = self.balancing.splitters.get_mut(&id) {
            splitter.on_answer(&bundle, answer.clone());
        }
        if let Some(balancer) = self.balancing.balancers.get_mut(&id) {
            balancer.on_answer(now, &bundle, answer);
        }
    }
}

/// Draws topics for each bundle, anywhere in its key range.
fn draw_topics(dice: &mut Dice, load: &BrokerLoad) -> Topics {
    let mut draw = |bundle: &BundleId| {
        let range = bundle.range();
        let width = u64::from(range.upper() - range.lower());
        let topic = |_| TopicLoad {
            key: range.lower() + u32::try_from(dice.below(width)).unwrap_or(0),
            traffic: Traffic::default(),
        };
        (0..TOPICS).map(topic).collect()
    };
    let bundles = load.bundles.keys();
    bundles
        .map(|bundle| (bundle.clone(), draw(bundle)))
        .collect()
}
