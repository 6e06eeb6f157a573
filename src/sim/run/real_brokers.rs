//! Brokers for a scenario that run the real protocol on a shared log, in a [`SimulatedCluster`].

use super::brokers::{Brokers, placement};
use super::loads::Loads;
use super::outage::Outage;
use super::results::{Compacted, Ending};
use super::scripted_hooks::ScriptedHooks;
use crate::balance::{Failures, SplitOrder, Transfer};
use crate::clock::{Clock, Tick};
use crate::compactor::{self, Attempt, End};
use crate::ids::{BrokerId, BundleId, Cuts, Holder, Namespace, Position};
use crate::log::MemberLog;
use crate::planner::{self, ClusterLoad, Constrained, Shared, Shedder};
use crate::protocol::{Action, Answer, Protocol, Request, Ticket};
use crate::sim::scenario::{self, Scenario};
use crate::sim::{Delays, Failure, Outcome, SimulatedCluster, Span};
use crate::state::{RULES_VERSION, Record, Row};
use crate::table::class::EntryClass;
use crate::table::{self, Reader, ReaderEvent, Table};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long the cluster may take to settle: at the beginning, at the end, and in each round.
const SETTLE_LIMIT: Duration = Duration::from_secs(600);

/// Why a scenario could not be run to its end.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The scenario is inconsistent.
    #[error(transparent)]
    Scenario(#[from] scenario::Error),
    /// The simulated cluster violated an invariant.
    #[error(transparent)]
    Failure(#[from] Box<Failure>),
    /// The cluster did not finish its pending requests, moves or membership changes within ten
    /// minutes of virtual time.
    #[error(
        "the cluster did not settle within {SETTLE_LIMIT:?}: {waiting} requests are pending, and \
         {in_flight} bundles are in flight"
    )]
    Restless {
        /// The number of requests that were still unanswered.
        waiting: usize,
        /// The number of bundles that were still in flight.
        in_flight: usize,
    },
    /// The log could not be compacted.
    #[error("the log could not be compacted: {0}")]
    Compact(#[from] compactor::Error),
    /// The log could not be read.
    #[error("the log could not be read: {0}")]
    Read(#[from] table::Error),
    /// A setting of the strategy, the placement or the splitter is out of range.
    #[error(transparent)]
    Planner(#[from] planner::Error),
}

/// The brokers of a [`ClusterRun`](super::ClusterRun), which run the real protocol in a simulated
/// cluster.
#[derive(Debug)]
pub(super) struct RealBrokers {
    cluster: SimulatedCluster,
    /// When the scenario began.
    began_at: Tick,
    /// The next log position at the time when the scenario began, from which its entries are
    /// counted.
    first_entry: Position,
    /// How long the clients of a bundle take to reconnect.
    reconnect: Duration,
    outage: Outage,
    hooks: ScriptedHooks,
    /// The placement that all brokers share, or `None` if they place bundles at random.
    placement: Option<Shared>,
    /// The bundle of each requested move that has not ended, by the request's ticket.
    moving: BTreeMap<Ticket, BundleId>,
    /// A reader that follows the log from its first entry. It catches up before each compaction, so
    /// it never loads a snapshot.
    whole: Reader,
    /// How many entries were rejected, by reason.
    rejected: BTreeMap<&'static str, u64>,
    compacted: Option<Compacted>,
}

impl RealBrokers {
    /// Starts the cluster and waits until its brokers know each other.
    pub(super) fn start(
        scenario: &Scenario,
        shedder: &dyn Shedder,
        make_log: impl FnOnce(Arc<dyn Clock>) -> Arc<dyn MemberLog> + 'static,
    ) -> Result<Self, Error> {
        let delays = Delays {
            // A handover consists of two hooks.
            hook: Span {
                min: scenario.hand_over / 4,
                max: scenario.hand_over * 3 / 4,
            },
            ..Delays::default()
        };
        let builder = SimulatedCluster::builder(scenario.seed).rules(RULES_VERSION);
        let mut builder = builder.log(make_log).delays(delays);
        for broker in scenario.owners.keys() {
            builder = builder.broker(broker.clone());
        }
        let constrained = |inner| Box::new(Constrained::new(inner, scenario.constraints.clone()));
        let placement = placement(scenario, shedder)?;
        let placement = placement.map(|inner| Shared::new(constrained(inner)));
        builder = builder.placement(placement.clone());
        let hooks = ScriptedHooks::new(scenario.load.hooks.clone());
        for broker in scenario.load.brokers().filter(|_| !hooks.is_empty()) {
            let handler = hooks.handler(broker);
            builder = builder.hooks_of(broker.clone(), move || handler.clone());
        }
        if scenario.load.prepares && !hooks.disturbs_acquire() {
            builder = builder.opening_in_prepare();
        }
        let cluster = builder.build()?;
        let mut brokers = Self {
            began_at: Tick::ZERO,
            first_entry: Position::ZERO,
            reconnect: scenario.reconnect,
            outage: Outage::new(&cluster, scenario.reconnect),
            hooks,
            placement,
            moving: BTreeMap::new(),
            whole: Reader::new(Arc::clone(cluster.log()) as _),
            rejected: BTreeMap::new(),
            compacted: None,
            cluster,
        };
        brokers.wait_for_members()?;
        Ok(brokers)
    }

    /// Returns the compaction that the run performs once during a transfer, or `None` if it has not
    /// happened yet.
    pub(super) const fn compacted(&self) -> Option<&Compacted> {
        self.compacted.as_ref()
    }

    /// Lets the cluster settle, compacts the log, and returns the final state, with digests of the
    /// tables built from the whole history and from the snapshot. `load` supplies the final load.
    pub(super) fn finish(
        mut self,
        load: impl FnOnce(&Self) -> ClusterLoad,
    ) -> Result<Ending, Error> {
        self.settle()?;
        let horizon = self.compact()?;
        self.read_new_entries()?;
        let mut newcomer = Reader::new(Arc::clone(self.cluster.log()) as _);
        read_to_end(&mut newcomer)?;
        Ok(Ending {
            load: load(&self),
            whole: self.whole.table().digest(),
            compacted: newcomer.table().digest(),
            horizon,
            end: self.cluster.end(),
            events: self.cluster.event_count(),
            rejected: self.rejected,
        })
    }

    /// Returns the broker to send commands to: the leader if it is running, or else the first
    /// running broker. Returns `None` if no broker is running.
    fn operator(&self) -> Option<BrokerId> {
        let leader = self.cluster.members().leader_holder();
        let leader = leader.map(|(_, holder)| holder.broker);
        leader
            .filter(|broker| self.cluster.protocol(broker).is_some())
            .or_else(|| self.cluster.running_brokers().next().cloned())
    }

    fn ask(&mut self, request: Request) -> Option<Ticket> {
        let operator = self.operator()?;
        Some(self.cluster.ask(&operator, request))
    }

    fn ask_to_assign(&mut self, bundle: BundleId, destination: Option<BrokerId>) {
        self.ask(Request::Bundle {
            bundle,
            expected: None,
            action: Action::Assign { destination },
        });
    }

    /// Advances time until `done` returns `true`. Returns `false` if `limit` elapses first.
    fn run(
        &mut self,
        limit: Duration,
        mut done: impl FnMut(&SimulatedCluster) -> bool,
    ) -> Result<bool, Error> {
        let until = self.cluster.now().after(limit);
        let mut is_done = false;
        let mut has_stopped = true;
        // `advance_until` also stops when a hook has ended, so that the cluster processes the
        // result immediately.
        while has_stopped && !is_done {
            let left = until.since(self.cluster.now());
            has_stopped = self.cluster.advance_until(left, |cluster| {
                self.outage.update(cluster);
                is_done = done(cluster);
                self.hooks.advance(cluster.now()) || is_done
            })?;
        }
        self.outage.update(&self.cluster);
        Ok(is_done)
    }

    fn wait(&mut self, done: impl FnMut(&SimulatedCluster) -> bool) -> Result<(), Error> {
        if self.run(SETTLE_LIMIT, done)? {
            return Ok(());
        }
        Err(Error::Restless {
            waiting: self.cluster.waiting_count(),
            in_flight: self.cluster.table().in_flight().count(),
        })
    }

    /// Waits until there is a leader and all running brokers know each other.
    fn wait_for_members(&mut self) -> Result<(), Error> {
        self.wait(|cluster| {
            let members = cluster.members();
            let knows_all = |protocol: &Protocol| {
                let known = protocol.members();
                known.is_some_and(|known| known.sessions().keys().eq(members.sessions().keys()))
            };
            let mut brokers = cluster.running_brokers();
            brokers.all(|broker| cluster.protocol(broker).is_some_and(knows_all))
                && members.leader().is_some()
        })
    }

    /// Compacts the whole log on behalf of the leader. Returns the first position that the snapshot
    /// does not cover, or `None` if there is no leader.
    fn compact(&mut self) -> Result<Option<Position>, Error> {
        self.read_new_entries()?;
        let Some(leader) = self.cluster.members().leader() else {
            return Ok(None);
        };
        let log = Arc::clone(self.cluster.log()) as _;
        let config = compactor::Config::default();
        let attempt = Attempt::new(log, leader.epoch, End::CaughtUp, config);
        Ok(Some(attempt.run()?.horizon_after))
    }

    /// Compacts the log once in each run, in the middle of the first transfer: the hardest moment
    /// for a reader of the snapshot.
    fn compact_during_transfer(&mut self) -> Result<(), Error> {
        if self.compacted.is_some() {
            return Ok(());
        }
        let Some(bundle) = self.moving.values().next().cloned() else {
            return Ok(());
        };
        let half_way = |row: &&Row| matches!(row.record, Record::Releasing { .. });
        self.run(SETTLE_LIMIT, |cluster| {
            let row = cluster.table().get(&bundle);
            row.filter(half_way).is_some() || cluster.waiting_count() == 0
        })?;
        let row = self.cluster.table().get(&bundle);
        if let Some(row) = row.filter(half_way).cloned()
            && let Some(horizon) = self.compact()?
        {
            self.compacted = Some(Compacted {
                bundle,
                row,
                horizon,
            });
        }
        Ok(())
    }

    /// Reads the log entries written since the last call, and counts the rejected ones by reason.
    fn read_new_entries(&mut self) -> Result<(), Error> {
        for reason in read_to_end(&mut self.whole)? {
            *self.rejected.entry(reason).or_default() += 1;
        }
        Ok(())
    }
}

impl Brokers for RealBrokers {
    type Error = Error;

    fn begin(&mut self) {
        self.began_at = self.cluster.now();
        self.first_entry = self.cluster.end();
        self.outage = Outage::new(&self.cluster, self.reconnect);
    }

    fn now(&self) -> Duration {
        self.cluster.now().since(self.began_at)
    }

    fn table(&self) -> &Table {
        self.cluster.table()
    }

    fn entries(&self) -> u64 {
        self.cluster.end().get() - self.first_entry.get()
    }

    fn is_alive(&self, broker: &BrokerId) -> bool {
        self.cluster.members().session_of(broker).is_some()
    }

    fn served_by(&self, broker: &BrokerId) -> impl Iterator<Item = &BundleId> {
        let session = self.cluster.members().session_of(broker);
        let holder = session.map(|session| Holder::new(broker.clone(), session));
        let table = self.cluster.table();
        let held = holder.iter().flat_map(|holder| table.held_by(holder));
        let served = held.filter(|(_, row)| row.is_served_by(holder.as_ref()));
        let served: BTreeSet<&BundleId> = served.map(|(bundle, _)| bundle).collect();
        served.into_iter()
    }

    fn failures(&self) -> Failures {
        let failures = self.operator().and_then(|leader| {
            let now = self.cluster.clock_of(&leader)?;
            Some(Failures::of(now, self.cluster.protocol(&leader)?))
        });
        failures.unwrap_or_default()
    }

    fn begin_round(&mut self, round: u32) {
        self.hooks.round = round;
    }

    fn accept_commands(&self) -> bool {
        self.cluster.running_brokers().next().is_some()
    }

    fn take_unavailable(&mut self) -> Duration {
        self.outage.take()
    }

    fn advance(&mut self, until: Duration) -> Result<(), Error> {
        self.run(until.saturating_sub(self.now()), |_| false)?;
        Ok(())
    }

    /// Waits until all commands are answered, no bundle is in flight, the members are the running
    /// brokers, and no bundle belongs to a dead one.
    fn settle(&mut self) -> Result<(), Error> {
        self.wait(|cluster| {
            let table = cluster.table();
            let members = cluster.members();
            let is_dead = |holder: &Holder| !members.is_alive(holder.session);
            let is_member = |broker: &BrokerId| members.session_of(broker).is_some();
            cluster.waiting_count() == 0
                && table.in_flight().next().is_none()
                && !table.holders().any(is_dead)
                && cluster.running_brokers().all(is_member)
                && members.sessions().len() == cluster.running_brokers().count()
        })?;
        self.wait_for_members()
    }

    fn create(&mut self, namespace: Namespace, cuts: Option<Cuts>) {
        self.ask(Request::CreateNamespace {
            namespace,
            cuts,
            expected: None,
        });
    }

    fn assign(&mut self, bundle: &BundleId, broker: &BrokerId) {
        self.ask_to_assign(bundle.clone(), Some(broker.clone()));
    }

    fn unload(&mut self, bundle: &BundleId) {
        self.ask(Request::Bundle {
            bundle: bundle.clone(),
            expected: None,
            action: Action::Unload,
        });
    }

    fn before_events(&mut self, loads: &mut Loads) {
        if let Some(mut placement) = self.placement.clone() {
            let known = loads.known(self);
            loads.show(&known, &mut placement);
        }
    }

    fn start(&mut self, broker: &BrokerId) -> bool {
        let starts = self.cluster.protocol(broker).is_none();
        self.cluster.add_broker(broker);
        starts
    }

    fn crash(&mut self, broker: &BrokerId, _: &mut Loads) -> Result<(), Error> {
        self.cluster.crash(broker);
        Ok(())
    }

    fn close(&mut self, broker: &BrokerId, _: &mut Loads) -> Result<(), Error> {
        self.cluster.close(broker, SETTLE_LIMIT);
        self.wait(|cluster| cluster.running_brokers().all(|other| other != broker))
    }

    fn place(&mut self, bundles: BTreeSet<BundleId>, _: &mut Loads) -> Result<(), Error> {
        for bundle in bundles {
            self.ask_to_assign(bundle, None);
        }
        Ok(())
    }

    fn transfer(
        &mut self,
        due: Vec<Transfer>,
        _: &mut Loads,
    ) -> Result<Vec<(BundleId, Answer)>, Error> {
        for transfer in due {
            if let Some(ticket) = self.ask(transfer.request()) {
                self.moving.insert(ticket, transfer.bundle);
            }
        }
        let asked: Vec<Ticket> = self.moving.keys().copied().collect();
        if self.hooks.is_empty() {
            self.compact_during_transfer()?;
            self.wait(|cluster| {
                asked
                    .iter()
                    .any(|&ticket| cluster.outcome(ticket).is_some())
            })?;
        }
        let ended = asked.into_iter().filter_map(|ticket| {
            let answer = answer(self.cluster.outcome(ticket)?);
            Some((self.moving.remove(&ticket)?, answer))
        });
        Ok(ended.collect())
    }

    fn split(&mut self, due: Vec<SplitOrder>) -> Result<Vec<(BundleId, Answer)>, Error> {
        let mut asked = Vec::new();
        for order in due {
            if let Some(ticket) = self.ask(order.request()) {
                asked.push((ticket, order.split.bundle));
            }
        }
        if self.hooks.is_empty() || !asked.is_empty() {
            self.settle()?;
        }
        let ended = asked.into_iter().filter_map(|(ticket, bundle)| {
            let answer = answer(self.cluster.outcome(ticket)?);
            Some((bundle, answer))
        });
        Ok(ended.collect())
    }
}

/// Converts the outcome of a request into an answer. A lost request becomes `Unknown`, because its
/// broker may have carried it out before it died.
fn answer(outcome: &Outcome) -> Answer {
    match outcome {
        Outcome::Answered(answer) => answer.clone(),
        Outcome::Lost => Answer::Unknown { last_seen: None },
    }
}

/// Reads all available entries, and returns the reasons of the rejected ones.
fn read_to_end(reader: &mut Reader) -> Result<Vec<&'static str>, table::Error> {
    let mut rejected = Vec::new();
    while let Some(event) = reader.poll()? {
        match event {
            ReaderEvent::Applied { entry, applied } => {
                let rejection = EntryClass::of(&entry, &applied).rejection();
                rejected.extend(rejection.map(|rejection| rejection.name()));
            }
            ReaderEvent::CaughtUp { .. } => break,
            ReaderEvent::Member { .. } | ReaderEvent::Jumped { .. } => {}
        }
    }
    Ok(rejected)
}
