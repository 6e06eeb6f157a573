//! The parts of a simulated cluster. The cluster steps the brokers, and passes events between the
//! parts.

use super::api::outcome::Outcome;
use super::broker::node_id::NodeId;
use super::broker::witnesses::Witnesses;
use super::checkers::{Checkers, Service};
use super::data::counters::Counters;
use super::data::registers::Registers;
use super::faults::active::ActiveFaults;
use super::workload::balancing::Balancing;
use super::workload::clients::Clients;
use super::workload::compaction::Compaction;
use super::workload::config::Workload;
use super::world::World;
use crate::clock::Tick;
use crate::ids::BundleId;
use crate::protocol::Ticket;
use std::collections::{BTreeMap, BTreeSet};

/// A deterministic simulation of a cluster, in virtual time and on one thread. Its brokers run the
/// real protocol, and all randomness comes from one seed.
///
/// # Examples
///
/// Three brokers agree on an owner, and lookups at all of them name it.
///
/// ```
/// use deedbook::ids::BrokerId;
/// use deedbook::protocol::{Answer, Request};
/// use deedbook::sim::{Outcome, SimulatedCluster};
/// use deedbook::state::RULES_VERSION;
/// use std::time::Duration;
///
/// let brokers: [BrokerId; 3] = ["a:1", "b:1", "c:1"].map(|name| name.parse().unwrap());
/// let mut builder = SimulatedCluster::builder(42).rules(RULES_VERSION);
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
    pub(super) world: World,
    pub(super) checkers: Checkers,
    pub(super) faults: ActiveFaults,
    pub(super) witnesses: Witnesses,
    pub(super) clients: Clients,
    pub(super) balancing: Balancing,
    pub(super) compaction: Compaction,
    pub(super) registers: Registers,
    pub(super) counters: Counters,
    /// The settings of the workload; `None` if there is none, or it has ended.
    pub(super) workload: Option<Workload>,
    /// The bundles that each process has opened in `prepare`, and whose `acquire` therefore takes
    /// no time. `None` if processes open bundles only in `acquire`.
    pub(super) opened: Option<BTreeSet<(NodeId, BundleId)>>,
    /// Whether each new process places all free bundles.
    pub(super) places_at_startup: bool,
    /// The requests whose outcome a test may ask for.
    pub(super) requests: BTreeMap<Ticket, RequestState>,
    /// The command line that reproduces this run, if one was set on the builder.
    pub(super) repeat: Option<String>,
    pub(super) event_count: u64,
}

/// The outcome and the end time of a request to a broker. Both are `None` while it is pending.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestState {
    pub(super) outcome: Option<Outcome>,
    pub(super) ended_at: Option<Tick>,
}

impl SimulatedCluster {
    pub(in crate::sim) fn service(&self) -> Service<'_> {
        Service::new(&self.world, &self.faults)
    }
}
