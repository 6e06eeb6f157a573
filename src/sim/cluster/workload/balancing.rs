//! Runs the library's balancer under constantly changing load: the leader moves bundles and splits
//! them, or owners split their own.

use super::config::SplitBy;
use crate::balance::{
    Balancer, Config, LeaderBalancer, MergeConfig, MergeStep, PlannedRound, RecentMoves, Reported,
    RoundInput, Schedule, Splitter,
};
use crate::ids::{BrokerId, BundleId, Position};
use crate::log::{Payload, TailItem};
use crate::planner::payback::Places;
use crate::planner::split::{TopicLoad, Topics};
use crate::planner::{
    BrokerLoad, ClusterLoad, LoadReport, Mode, Profiles, Settings, Strategy, Traffic,
};
use crate::protocol::{self, Answer, Ask, Protocol, Request, Ticket};
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::rng::{Rng, Span};
use crate::state::Entry;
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

    /// Two zones, and a custom metric that copies the CPU usage, including invalid values.
    fn profiles(&self) -> Profiles {
        let zones = ["0", "1"].into_iter().cycle();
        let reports = self.cluster.reports.arrived.iter().zip(zones);
        let profiles = reports.map(|((broker, (_, load)), zone)| {
            let usage = load.cpu.map_or(0.0, |cpu| cpu.usage);
            let report = LoadReport::new().label("zone", zone).usage("queue", usage);
            (broker.clone(), Arc::new(report.profile))
        });
        profiles.collect()
    }

    fn note_moved(&self, balancer: &mut LeaderBalancer) {
        if let Some(recent) = self.cluster.balancing.recent_moves.get(&self.id) {
            balancer.note_moved(recent);
        }
    }
}

impl SimulatedCluster {
    /// Sends the load reports, runs the balancer of each process, and schedules the next run.
    pub(in crate::sim) fn balance(&mut self) {
        let Some(every) = self.workload.as_ref().map(|work| work.balance_every) else {
            return;
        };
        let interval = self.rng.between(every);
        self.queue.schedule(interval, Event::Balance);
        self.report_loads();
        for id in (0..self.nodes.len()).map(NodeId) {
            match self.node(id).state {
                ProcessState::Running => self.begin_round(id, every),
                ProcessState::Paused => {}
                ProcessState::Ended => {
                    self.balancing.balancers.remove(&id);
                    self.balancing.recent_moves.remove(&id);
                }
            }
            self.split_at(id);
        }
    }

    fn new_balancer(&mut self, every: Span) -> Option<LeaderBalancer> {
        let strategy = *self.rng.pick(&Vec::from_iter(Strategy::all()))?;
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

    /// Begins a round if one is due. Planning takes time, during which other events run.
    fn begin_round(&mut self, id: NodeId, every: Span) {
        let balancer = self.balancing.balancers.remove(&id);
        let Some(mut balancer) = balancer.or_else(|| self.new_balancer(every)) else {
            return;
        };
        let recent = self.balancing.recent_moves.entry(id);
        recent.or_insert_with(|| RecentMoves::new(balancer.cool_down()));
        let now = self.node(id).clock.local(self.queue.now());
        if let Some(round) = balancer.prepare(now, &ProcessInput { cluster: self, id }) {
            let takes = self.rng.between(every) / 2;
            self.queue
                .schedule(takes, Event::Planned(id, Box::new(round.plan())));
        }
        self.start_due(id, balancer);
    }

    /// Checks a plan as a channel does, and starts its moves. Without a workload it is dropped.
    pub(in crate::sim) fn finish_round(&mut self, id: NodeId, round: PlannedRound) {
        if self.node(id).state == ProcessState::Running
            && self.workload.is_some()
            && let Some(mut balancer) = self.balancing.balancers.remove(&id)
        {
            let node = self.node(id);
            balancer.finish(node.clock.local(self.now()), &node.protocol, round);
            self.start_due(id, balancer);
        }
    }

    /// The entry that a process is about to read, if it has a balancer.
    pub(in crate::sim) fn entry_for_balancer(
        &self,
        id: NodeId,
        event: &protocol::Event,
    ) -> Option<(Position, Arc<Entry>)> {
        match event {
            protocol::Event::Tail(TailItem::Payload {
                position,
                payload: Payload::Entry(entry),
            }) if self.balancing.recent_moves.contains_key(&id) => {
                Some((*position, Arc::clone(entry)))
            }
            _ => None,
        }
    }

    pub(in crate::sim) fn record_recent_move(
        &mut self,
        id: NodeId,
        position: Position,
        entry: &Entry,
    ) {
        let recent = self.balancing.recent_moves.get_mut(&id);
        if let Some((recent, node)) = recent.zip(self.nodes.get(id.0)) {
            let now = node.clock.local(self.queue.now());
            recent.note_at(now, &node.protocol, position, entry);
        }
    }

    fn start_due(&mut self, id: NodeId, mut balancer: LeaderBalancer) {
        let broker = self.node(id).broker.clone();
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
            self.submit_balance_request(id, &broker, command.bundle(), command.request());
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
        let (ProcessState::Running, Some((broker, load))) = (node.state, self.own_report(id))
        else {
            return;
        };
        let Some(mut splitter) = splitter.or_else(|| Splitter::new(config).ok()) else {
            return;
        };
        let topics = draw_topics(&mut self.rng, &load);
        let load = ClusterLoad {
            brokers: [(broker.clone(), load)].into(),
            ..ClusterLoad::default()
        };
        splitter.round(node.protocol.table(), load, topics);
        let due = splitter.due();
        self.balancing.splitters.insert(id, splitter);
        for order in due {
            self.submit_balance_request(id, &broker, &order.split.bundle, order.request());
        }
    }

    fn submit_balance_request(
        &mut self,
        id: NodeId,
        broker: &BrokerId,
        bundle: &BundleId,
        request: Request,
    ) {
        let ticket = self.next_ticket();
        self.balancing.asked.insert(ticket, (id, bundle.clone()));
        self.submit(broker, ticket, request, None);
    }

    /// Gives the balancer the outcome of a move or a split that it asked for.
    pub(in crate::sim) fn on_balance_request_ended(&mut self, ticket: Ticket, outcome: &Outcome) {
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
fn draw_topics(rng: &mut Rng, load: &BrokerLoad) -> Topics {
    let mut draw = |bundle: &BundleId| {
        let range = bundle.range();
        let width = u64::from(range.upper() - range.lower());
        let topic = |_| TopicLoad {
            key: range.lower() + u32::try_from(rng.below(width)).unwrap_or(0),
            traffic: Traffic::default(),
        };
        (0..TOPICS).map(topic).collect()
    };
    let bundles = load.bundles.keys();
    bundles
        .map(|bundle| (bundle.clone(), draw(bundle)))
        .collect()
}
