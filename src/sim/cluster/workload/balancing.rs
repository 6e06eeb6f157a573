//! Runs the library's balancer under constantly changing load: the leader moves bundles and splits
//! them, or owners split their own.

use super::client_request::Submission;
use super::config::{SplitBy, Workload};
use super::load_reports::LoadReports;
use crate::balance::{
    Balancer, Config, LeaderBalancer, MergeConfig, MergeStep, PlannedRound, RecentMoves, Reported,
    RoundInput, Schedule, Splitter,
};
use crate::ids::{BundleId, Position};
use crate::log::{Payload, TailItem};
use crate::planner::payback::Places;
use crate::planner::split::{TopicLoad, Topics};
use crate::planner::{BrokerLoad, ClusterLoad, Mode, Profiles, Settings, Strategy, Traffic};
use crate::protocol::{self, Answer, Ask, Protocol, Request, Ticket};
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::faults::active::ActiveFaults;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::world::World;
use crate::sim::rng::Rng;
use crate::state::Entry;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The number of topics generated for each bundle when owners plan their own splits.
const TOPICS: u32 = 8;

/// The balancing state of a simulated cluster: the load reports, each process's balancer and
/// splitter, and their pending requests.
#[derive(Debug, Default)]
pub(in crate::sim) struct Balancing {
    reports: LoadReports,
    /// The balancer of each process.
    balancers: BTreeMap<NodeId, LeaderBalancer>,
    /// The moves that each process has read in the log.
    recent_moves: BTreeMap<NodeId, RecentMoves>,
    /// The splitters of owners that split their own bundles.
    splitters: BTreeMap<NodeId, Splitter>,
    asked: BTreeMap<Ticket, (NodeId, BundleId)>,
}

/// Supplies a balancing round with the protocol state, load reports and recent moves that one
/// process sees.
struct ProcessInput<'a> {
    world: &'a World,
    balancing: &'a Balancing,
    id: NodeId,
}

impl RoundInput for ProcessInput<'_> {
    fn read<T>(&self, read: impl FnOnce(&Protocol) -> T) -> T {
        read(&self.world.node(self.id).protocol)
    }

    fn reports(&self) -> Vec<Reported> {
        self.balancing.reports.reports_at(self.world, self.id)
    }

    fn profiles(&self) -> Profiles {
        self.balancing.reports.profiles()
    }

    fn note_moved(&self, balancer: &mut LeaderBalancer) {
        if let Some(recent) = self.balancing.recent_moves.get(&self.id) {
            balancer.note_moved(recent);
        }
    }
}

impl Balancing {
    pub(in crate::sim) fn publish_reports(&mut self, world: &mut World, faults: &ActiveFaults) {
        self.reports.report_loads(world, faults);
    }

    /// Runs the balancer of a process, and returns the requests that are due.
    pub(in crate::sim) fn run_balancer(
        &mut self,
        world: &mut World,
        workload: &Workload,
        id: NodeId,
    ) -> Vec<Submission> {
        match world.node(id).state {
            ProcessState::Running => return self.begin_round(world, workload, id),
            ProcessState::Paused => {}
            ProcessState::Ended => {
                self.balancers.remove(&id);
                self.recent_moves.remove(&id);
            }
        }
        Vec::new()
    }

    /// Begins a balancing round on a process if one is due, and returns the requests that its
    /// balancer is ready to submit. The new plan arrives in a later event, so other events can run
    /// during planning.
    fn begin_round(
        &mut self,
        world: &mut World,
        workload: &Workload,
        id: NodeId,
    ) -> Vec<Submission> {
        let balancer = self.balancers.remove(&id);
        let Some(mut balancer) = balancer.or_else(|| new_balancer(world, workload)) else {
            return Vec::new();
        };
        let recent = self.recent_moves.entry(id);
        recent.or_insert_with(|| RecentMoves::new(balancer.cool_down()));
        let now = world.node(id).clock.local(world.now());
        if let Some(round) = balancer.prepare(
            now,
            &ProcessInput {
                world,
                balancing: self,
                id,
            },
        ) {
            let takes = world.rng.between(workload.balance_every) / 2;
            world
                .queue
                .schedule(takes, Event::Planned(id, Box::new(round.plan())));
        }
        self.start_due(world, id, balancer)
    }

    /// Hands a finished plan to the process's balancer, which checks it against the current state,
    /// and returns the requests that are due. Discards the plan if the process is not running.
    pub(in crate::sim) fn finish_round(
        &mut self,
        world: &mut World,
        id: NodeId,
        round: PlannedRound,
    ) -> Vec<Submission> {
        if world.node(id).state == ProcessState::Running
            && let Some(mut balancer) = self.balancers.remove(&id)
        {
            let node = world.node(id);
            balancer.finish(node.clock.local(world.now()), &node.protocol, round);
            return self.start_due(world, id, balancer);
        }
        Vec::new()
    }

    /// Returns the log entry that `event` delivers, with its position. Returns `None` for other
    /// events, or if the process has no balancer.
    pub(in crate::sim) fn entry_for_balancer(
        &self,
        id: NodeId,
        event: &protocol::Event,
    ) -> Option<(Position, Arc<Entry>)> {
        match event {
            protocol::Event::Tail(TailItem::Payload {
                position,
                payload: Payload::Entry(entry),
            }) if self.recent_moves.contains_key(&id) => Some((*position, Arc::clone(entry))),
            _ => None,
        }
    }

    pub(in crate::sim) fn record_recent_move(
        &mut self,
        world: &World,
        id: NodeId,
        position: Position,
        entry: &Entry,
    ) {
        let recent = self.recent_moves.get_mut(&id);
        if let Some((recent, node)) = recent.zip(world.nodes.get(id.0)) {
            let now = node.clock.local(world.now());
            recent.note_at(now, &node.protocol, position, entry);
        }
    }

    fn start_due(
        &mut self,
        world: &mut World,
        id: NodeId,
        mut balancer: LeaderBalancer,
    ) -> Vec<Submission> {
        let broker = world.node(id).broker.clone();
        let due = balancer.due();
        let merges = balancer.due_merges();
        self.balancers.insert(id, balancer);
        let mut submissions = Vec::new();
        for step in merges {
            let request = match step {
                MergeStep::Move(transfer) => transfer.request().into(),
                MergeStep::Merge(merge) => Ask::Merge(merge),
            };
            submissions.push(Submission {
                broker: broker.clone(),
                ticket: world.next_ticket(),
                request,
            });
        }
        for command in due {
            submissions.push(self.track(world, id, command.bundle(), command.request()));
        }
        submissions
    }

    /// Plans splits of a process's own bundles, and returns the requests for them. Returns no
    /// requests unless the workload has [`SplitBy::Owners`].
    pub(in crate::sim) fn split_at(
        &mut self,
        world: &mut World,
        work: &Workload,
        id: NodeId,
    ) -> Vec<Submission> {
        let splitter = self.splitters.remove(&id);
        if work.split_by != SplitBy::Owners {
            return Vec::new();
        }
        let config = work.split_config();
        let node = world.nodes.get(id.0).expect("nodes are never removed");
        let (ProcessState::Running, Some((broker, load))) =
            (node.state, self.reports.own_report(world, id))
        else {
            return Vec::new();
        };
        let Some(mut splitter) = splitter.or_else(|| Splitter::new(config).ok()) else {
            return Vec::new();
        };
        let topics = draw_topics(&mut world.rng, &load);
        let load = ClusterLoad {
            brokers: [(broker, load)].into(),
            ..ClusterLoad::default()
        };
        splitter.round(node.protocol.table(), load, topics);
        let due = splitter.due();
        self.splitters.insert(id, splitter);
        due.into_iter()
            .map(|order| self.track(world, id, &order.split.bundle, order.request()))
            .collect()
    }

    /// Gives the balancer the outcome of a move or a split that it asked for.
    pub(in crate::sim) fn on_balance_request_ended(
        &mut self,
        world: &World,
        ticket: Ticket,
        outcome: &Outcome,
    ) {
        let Some((id, bundle)) = self.asked.remove(&ticket) else {
            return;
        };
        let now = world.node(id).clock.local(world.now());
        let answer = match outcome {
            Outcome::Answered(answer) => answer.clone(),
            Outcome::Lost => Answer::Closed,
        };
        if let Some(splitter) = self.splitters.get_mut(&id) {
            splitter.on_answer(&bundle, answer.clone());
        }
        if let Some(balancer) = self.balancers.get_mut(&id) {
            balancer.on_answer(now, &bundle, answer);
        }
    }

    /// Remembers a request, so that its outcome reaches the process that planned it.
    fn track(
        &mut self,
        world: &mut World,
        id: NodeId,
        bundle: &BundleId,
        request: Request,
    ) -> Submission {
        let ticket = world.next_ticket();
        self.asked.insert(ticket, (id, bundle.clone()));
        Submission {
            broker: world.node(id).broker.clone(),
            ticket,
            request: request.into(),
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

fn new_balancer(world: &mut World, work: &Workload) -> Option<LeaderBalancer> {
    let every = work.balance_every;
    let strategy = *world.rng.pick(&Vec::from_iter(Strategy::all()))?;
    let mut settings = strategy.settings(Mode::Safe);
    if let Settings::Payback(config) = &mut settings {
        let any = Places::default;
        let places = [
            any().spread("zone"),
            any().require("zone", ["0"]),
            any().prefer("zone", ["1"]),
        ];
        config.places = world.table().namespaces().cloned().zip(places).collect();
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
