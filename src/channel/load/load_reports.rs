//! Publishes load reports, and passes them to placement.
//!
//! If every broker kept reading all reports, a server's traffic would grow with the square of the
//! brokers. So only the leader does. The others skip these reads while the log is idle, and otherwise
//! take turns. In between, their placement follows the table, with the last known load of each bundle.
//! A broker catches up before it hands its bundles over. It also reads when it is elected, but takeovers
//! do not wait for that.

use super::guarded_placement::GuardedPlacement;
use crate::balance::{LeaderBalancer, LoadStore, Reported, placement_for};
use crate::channel::observe::failures::{Failures, Source};
use crate::channel::observe::health::Health;
use crate::channel::runtime::core::Core;
use crate::channel::runtime::queue::Message;
use crate::channel::runtime::spawn::spawn;
use crate::ids::{BrokerId, key_of};
use crate::log::Members;
use crate::planner::{
    AtRandom, ClusterLoad, LoadReport, Placement, Settings, Shared, Shedder, SpreadJobs,
};
use crate::protocol::Event;
use crate::sync::Mutex;
use crate::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::sync::mpsc::{self, Receiver, Sender};
use std::sync::Arc;
use std::time::Duration;

const THREAD: &str = "deedbook-loads";

/// Besides the leader, about this many brokers read the reports in each interval, however large the cluster is.
const READERS: usize = 5;

/// Publishes the load reports of a broker, and passes those of all brokers to placement.
#[derive(Debug)]
pub(crate) struct LoadReports {
    pub(super) store: Arc<dyn LoadStore>,
    placement: PlacementKind,
    /// How long a report is valid. Placement and the balancer use the same TTL.
    report_ttl: Duration,
    /// Guards the sender to the thread that reads reports from a blocking store. The thread starts
    /// on first use, and ends with the last handle.
    reader: Mutex<Option<Sender<()>>>,
    /// The table's next position when a report last caused a read.
    read_at: AtomicU64,
    /// How many reports this broker has published.
    published: AtomicU64,
    /// Whether a read was skipped since the last one.
    is_stale: AtomicBool,
}

/// Whether placement uses load, even if no constraint needs it.
#[derive(Clone, Debug)]
pub(crate) enum PlacementKind {
    ByLoad {
        /// A second handle to the placement, for passing it the profiles.
        placement: Shared,
        reads: Reads,
    },
    IgnoresLoad,
}

/// With which of its own reports a broker that does not lead reads those of all brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reads {
    Always,
    /// If the log has changed since its last read.
    AfterChanges,
    /// The same, but only when it has its turn.
    InTurns,
}

impl Reads {
    /// Placement rules need the labels of new brokers, and so may the application's own strategy.
    fn for_strategy(shedder: &dyn Shedder) -> Self {
        let json = shedder.settings_json();
        match json.and_then(|json| serde_json::from_str(&json).ok()) {
            Some(Settings::Payback(config)) if !config.places.is_empty() => Self::AfterChanges,
            None if shedder.placement(None).is_some() => Self::AfterChanges,
            _ => Self::InTurns,
        }
    }
}

/// Returns the placement of a broker: the given one as adapted by its balancer, or random placement
/// by default.
pub(crate) fn placement(
    given: Option<Box<dyn Placement>>,
    balancer: Option<&LeaderBalancer>,
    failures: &Arc<Failures>,
) -> (Box<dyn Placement>, PlacementKind) {
    let reads = match (&given, balancer) {
        (None, Some(balancer)) => Reads::for_strategy(balancer.shedder()),
        _ => Reads::Always,
    };
    let chosen = match balancer {
        Some(balancer) if given.is_none() => {
            placement_for(balancer.shedder(), None).map(SpreadJobs::around)
        }
        Some(balancer) => placement_for(balancer.shedder(), given),
        None => given,
    };
    let failures = Arc::clone(failures);
    match chosen.map(|inner| Shared::new(Box::new(GuardedPlacement { inner, failures }))) {
        Some(shared) => (
            Box::new(shared.clone()),
            PlacementKind::ByLoad {
                placement: shared,
                reads,
            },
        ),
        None => (
            SpreadJobs::around(Box::<AtRandom>::default()),
            PlacementKind::IgnoresLoad,
        ),
    }
}

impl PlacementKind {
    fn update_profiles(&self, core: &Core, store: &dyn LoadStore) {
        if let Self::ByLoad { placement, .. } = self {
            let mut profiles = store.profiles();
            profiles.retain(|name, _| !Health::is_report(name));
            // A step locks the protocol and then the placement, which may read the channel.
            let _protocol = core.protocol.read();
            placement.clone().observe_profiles(&profiles);
        }
    }
}

impl LoadReports {
    pub(crate) fn new(
        store: Arc<dyn LoadStore>,
        placement: PlacementKind,
        report_ttl: Duration,
    ) -> Self {
        Self {
            store,
            placement,
            report_ttl,
            reader: Mutex::default(),
            read_at: AtomicU64::new(u64::MAX),
            published: AtomicU64::new(0),
            is_stale: AtomicBool::new(false),
        }
    }

    /// Publishes the load of this broker, in place of its last report. Never waits for the store.
    pub(crate) fn publish(&self, core: &Arc<Core>, report: LoadReport) {
        self.store.publish_report(&core.broker, report);
        let is_needed = matches!(self.placement, PlacementKind::ByLoad { .. })
            || core.protocol.read().constraints().need_load();
        if !is_needed {
            return;
        }
        match self.store.collect_now() {
            Some(reports) => {
                self.placement.update_profiles(core, &*self.store);
                update_placement(core, reports, self.report_ttl);
            }
            None if self.is_read_due(core) => self.read_later(core),
            None => {
                core.queue.push(Message::Step(Event::LoadSkipped));
                self.is_stale.store(true, Ordering::Relaxed);
            }
        }
    }

    /// Reads the reports in the background, if a read was skipped.
    pub(crate) fn refresh(&self, core: &Arc<Core>) {
        if self.is_stale.load(Ordering::Relaxed) {
            self.read_later(core);
        }
    }

    fn is_read_due(&self, core: &Core) -> bool {
        let protocol = core.protocol.read();
        let published = self.published.fetch_add(1, Ordering::Relaxed);
        let reads = match self.placement {
            PlacementKind::ByLoad { reads, .. }
                if protocol.epoch().is_none() && !protocol.constraints().need_load() =>
            {
                reads
            }
            _ => Reads::Always,
        };
        let has_turn = |members| has_turn(members, &core.broker, published);
        if reads == Reads::InTurns && !protocol.members().is_none_or(has_turn) {
            return false;
        }
        let position = protocol.table().next().get();
        let has_log_changed = self.read_at.swap(position, Ordering::Relaxed) != position;
        reads == Reads::Always || has_log_changed
    }

    /// Requests a read of the reports on a background thread.
    fn read_later(&self, core: &Arc<Core>) {
        self.is_stale.store(false, Ordering::Relaxed);
        let mut reader = self.reader.lock();
        if reader
            .as_ref()
            .is_some_and(|sender| sender.send(()).is_ok())
        {
            return;
        }
        // A panic of the store has ended the last thread, if there was one.
        core.failures.set(Source::Thread(THREAD), None);
        let (sender, requests) = mpsc::channel();
        let _ = sender.send(());
        let store = Arc::clone(&self.store);
        let ttl = self.report_ttl;
        let placement = self.placement.clone();
        let started = spawn(THREAD, core, move |core| {
            read(core, &*store, &placement, ttl, &requests)
        });
        // If no thread can be spawned, the next report tries again.
        core.failures
            .record_attempt("start a thread to read load reports", &started);
        *reader = started.ok().map(|_| sender);
    }
}

/// The thread's loop. Requests that arrive during a read are coalesced.
fn read(
    core: &Core,
    store: &dyn LoadStore,
    placement: &PlacementKind,
    ttl: Duration,
    requests: &Receiver<()>,
) {
    while requests.recv().is_ok() {
        requests.try_iter().for_each(drop);
        // During an outage, placement keeps the load that it knows.
        if let Some(reports) = store.collect_uncached() {
            placement.update_profiles(core, store);
            update_placement(core, reports, ttl);
        }
    }
}

/// Whether a broker that does not lead may read with its next report, after it has published this
/// many. It always reads with its first.
fn has_turn(members: &Members, broker: &BrokerId, published: u64) -> bool {
    let turns = members.sessions().len().div_ceil(READERS).max(1) as u64;
    // A rank among the members would change during a deploy, and could keep missing its turn.
    let offset = u64::from(key_of(broker.as_str()));
    published == 0 || (published + offset).is_multiple_of(turns)
}

/// Passes the unexpired reports to placement.
fn update_placement(core: &Core, reports: Vec<Reported>, ttl: Duration) {
    let now = core.clock.now();
    let mut recent = ClusterLoad::default();
    for Reported {
        broker,
        mut load,
        at,
    } in reports
    {
        load.age = now.since(at);
        if load.age <= ttl && !Health::is_report(&broker) {
            recent.brokers.insert(broker, load);
        }
    }
    let load = Event::Load(Box::new(recent));
    core.queue.push(Message::Step(load));
}
