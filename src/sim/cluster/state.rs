//! The state of a simulated cluster. The sibling modules implement its methods.

use super::api::outcome::Outcome;
use super::broker::network::{Delays, Engine, Guards};
use super::broker::node::Node;
use super::broker::node_id::NodeId;
use super::checkers::{
    Answers, Availability, Handovers, History, Hooks, Horizon, Increments, Orphans, Outcomes,
    Overload, Reads, RegistryRate, Retries, Violation,
};
use super::data::counter_storage::CounterStorage;
use super::data::register_storage::RegisterStorage;
use super::faults::broken_hooks::BrokenHooks;
use super::faults::disk::FaultyDisk;
use super::faults::kinds::{FaultKind, Faults};
use super::faults::permanent_state::PermanentFaults;
use super::hooks::handlers::{Handlers, HookPlan};
use super::runtime::event::Event;
use super::runtime::trace::Trace;
use super::workload::client_request::Clients;
use super::workload::config::Workload;
use crate::balance::{LeaderBalancer, RecentMoves, Splitter};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::log::MemberLog;
use crate::planner::{BrokerLoad, Shared};
use crate::protocol::{Config, Ticket};
use crate::registry::Registry;
use crate::sim::event_queue::EventQueue;
use crate::sim::rng::{Rng, Span};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A whole cluster in virtual time, from one seed.
///
/// # Examples
///
/// Three brokers agree on an owner, and lookups at all of them name it.
///
/// ```
/// use deedbook::ids::BrokerId;
/// use deedbook::protocol::{Answer, Request};
/// use deedbook::sim::{Outcome, SimulatedCluster};
/// use std::time::Duration;
///
/// let brokers: [BrokerId; 3] = ["a:1", "b:1", "c:1"].map(|name| name.parse().unwrap());
/// let mut builder = SimulatedCluster::builder(42);
/// for broker in &brokers {
///     builder = builder.broker(broker.clone());
/// }
/// let mut cluster = builder.build()?;
/// cluster.advance(Duration::from_secs(5))?;
///
/// let namespace: deedbook::ids::Namespace = "acme/orders".parse().unwrap();
/// let create = Request::CreateNamespace {
///     namespace: namespace.clone(),
///     cuts: None,
///     expected: None,
/// };
/// cluster.ask(&brokers[0], create);
/// cluster.advance(Duration::from_secs(1))?;
/// let located = brokers.clone().map(|broker| {
///     cluster.ask(&broker, Request::Locate { namespace: namespace.clone(), key: 7 })
/// });
/// cluster.advance(Duration::from_secs(1))?;
/// let answers = located.map(|ticket| cluster.outcome(ticket).unwrap().clone());
/// assert!(matches!(answers[0], Outcome::Answered(Answer::Served { .. })));
/// assert!(answers.iter().all(|answer| *answer == answers[0]));
/// # Ok::<(), Box<deedbook::sim::Failure>>(())
/// ```
#[derive(Debug)]
pub struct SimulatedCluster {
    pub(super) seed: u64,
    pub(super) config: Config,
    pub(super) delays: Delays,
    pub(super) guards: Guards,
    pub(super) engine: Engine,
    /// The command that repeats this run.
    pub(super) repeat: Option<String>,
    pub(super) queue: EventQueue<Event>,
    pub(super) rng: Rng,
    pub(super) log: Arc<dyn MemberLog>,
    pub(super) registry: Arc<dyn Registry>,
    /// The disk with the log, if the log is stored on one.
    pub(super) disk: Option<FaultyDisk>,
    /// All processes that ever ran.
    pub(super) nodes: Vec<Node>,
    /// The newest process of each broker.
    pub(super) brokers: BTreeMap<BrokerId, NodeId>,
    /// The brokers whose hooks are async, so that an overdue one can be dropped.
    pub(super) async_brokers: BTreeSet<BrokerId>,
    pub(super) permanent: PermanentFaults,
    pub(super) history: History,
    pub(super) trace: Trace,
    pub(super) answers: Answers,
    pub(super) outcomes: Outcomes,
    pub(super) hooks: Hooks,
    pub(super) handovers: Handovers,
    pub(super) increments: Increments,
    pub(super) availability: Availability,
    pub(super) retries: Retries,
    pub(super) orphans: Orphans,
    pub(super) horizon: Horizon,
    pub(super) registry_rate: RegistryRate,
    pub(super) overload: Overload,
    pub(super) register_storage: RegisterStorage,
    pub(super) counter_storage: CounterStorage,
    pub(super) clients: Clients,
    pub(super) reads: Reads,
    pub(super) balancing: Balancing,
    pub(super) reports: LoadReports,
    pub(super) upgrade: Upgrade,
    /// Whether a new process is told when all its predecessors have exited.
    pub(super) is_supervised: bool,
    /// The requests whose outcome a test may ask for.
    pub(super) requests: BTreeMap<Ticket, RequestState>,
    pub(super) ticket_count: u64,
    pub(super) handlers: Handlers,
    /// Until when guarantees that depend on clocks are not checked, because a clock has jumped.
    pub(super) clocks_unreliable_until: Tick,
    pub(super) fault_counts: BTreeMap<FaultKind, u64>,
    pub(super) hook_plans: BTreeMap<BrokerId, HookPlan>,
    pub(super) broken_hooks: BrokenHooks,
    pub(super) workload: Option<Workload>,
    pub(super) faults: Option<Faults>,
    /// How often the leader compacts.
    pub(super) compactions: Option<Span>,
    /// The first invariant that did not hold.
    pub(super) violation: Option<Violation>,
    pub(super) event_count: u64,
}

/// A request to a broker.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestState {
    pub(super) outcome: Option<Outcome>,
    pub(super) ended_at: Option<Tick>,
}

/// The moves and splits that brokers plan and have asked for.
#[derive(Debug, Default)]
pub(super) struct Balancing {
    /// The placement of all brokers; `None` for random placement.
    pub(super) placement: Option<Shared>,
    /// The bundles that processes have opened in `prepare`, if they do that.
    pub(super) opened: Option<BTreeSet<(NodeId, BundleId)>>,
    /// The balancer of each process.
    pub(super) balancers: BTreeMap<NodeId, LeaderBalancer>,
    /// The moves that each process has read in the log.
    pub(super) recent_moves: BTreeMap<NodeId, RecentMoves>,
    /// The splitters of owners that split their own bundles.
    pub(super) splitters: BTreeMap<NodeId, Splitter>,
    pub(super) asked: BTreeMap<Ticket, (NodeId, BundleId)>,
}

/// The protocol versions of the brokers.
#[derive(Debug)]
pub(super) struct Upgrade {
    /// The protocol version that upgraded brokers announce; `None` for legacy brokers.
    pub(super) rules: Option<u32>,
    /// The interval between upgrades of brokers; `None` if there is no upgrade.
    pub(super) every: Option<Span>,
    /// The brokers whose next process is still of the older version.
    pub(super) older: BTreeSet<BrokerId>,
}

/// The load reports of brokers.
#[derive(Debug, Default)]
pub(super) struct LoadReports {
    /// The newest report of each broker, and its timestamp in true time.
    pub(super) arrived: BTreeMap<BrokerId, (Tick, BrokerLoad)>,
    /// What is wrong with a broker's reports, and until when.
    pub(super) faults: BTreeMap<BrokerId, (FaultKind, Tick)>,
}
