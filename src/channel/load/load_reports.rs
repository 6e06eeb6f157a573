//! Publishes load reports, and passes them to placement.

use super::guarded_placement::GuardedPlacement;
use crate::balance::{LeaderBalancer, LoadStore, Reported, placement_for};
use crate::channel::observe::failures::Failures;
use crate::channel::observe::health::Health;
use crate::channel::runtime::core::Core;
use crate::channel::runtime::queue::Message;
use crate::channel::runtime::spawn::spawn;
use crate::ids::Position;
use crate::planner::{AtRandom, ClusterLoad, LoadReport, Placement, Shared, SpreadJobs};
use crate::protocol::Event;
use crate::sync::Mutex;
use crate::sync::mpsc::{self, Receiver, Sender};
use std::sync::Arc;
use std::time::Duration;

/// How many reports an idle follower downloads, on average, for each that it publishes.
const IDLE_READS_PER_REPORT: usize = 10;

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
    /// Guards what decides whether to read from a blocking store. Held to update it.
    last_read: Mutex<Option<LastRead>>,
}

#[derive(Debug)]
struct LastRead {
    /// The end of the log at that time.
    position: Position,
    /// How many reports this broker has published since.
    reports_since: usize,
}

/// Whether placement uses load, even if no constraint needs it.
#[derive(Clone, Debug)]
pub(crate) enum PlacementKind {
    ByLoad {
        /// A second handle to the placement, for passing it the profiles.
        placement: Shared,
        /// Whether the application has set it. It then gets the load with every report.
        is_custom: bool,
    },
    IgnoresLoad,
}

/// Returns the placement of a broker: the given one as adapted by its balancer, or random placement
/// by default.
pub(crate) fn placement(
    given: Option<Box<dyn Placement>>,
    balancer: Option<&LeaderBalancer>,
    failures: &Arc<Failures>,
) -> (Box<dyn Placement>, PlacementKind) {
    let is_custom = given.is_some();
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
                is_custom,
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
            last_read: Mutex::default(),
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
            None => {}
        }
    }

    /// A follower places nothing while the log is idle. It still needs rough weights for a sudden
    /// `close`, so it keeps reading, but the less often the larger the cluster is.
    fn is_read_due(&self, core: &Core) -> bool {
        let protocol = core.protocol.read();
        let is_custom = matches!(
            self.placement,
            PlacementKind::ByLoad {
                is_custom: true,
                ..
            }
        );
        let needs_fresh_load =
            is_custom || protocol.epoch().is_some() || protocol.constraints().need_load();
        let position = protocol.table().next();
        let members = protocol
            .members()
            .map_or(0, |members| members.sessions().len());
        drop(protocol);

        let mut last_read = self.last_read.lock();
        if let Some(last) = &mut *last_read
            && last.position == position
            && !needs_fresh_load
        {
            last.reports_since += 1;
            if last.reports_since * IDLE_READS_PER_REPORT < members {
                return false;
            }
        }
        *last_read = Some(LastRead {
            position,
            reports_since: 0,
        });
        true
    }

    /// Requests a read of the reports on a background thread.
    fn read_later(&self, core: &Arc<Core>) {
        let mut reader = self.reader.lock();
        if reader
            .as_ref()
            .is_some_and(|sender| sender.send(()).is_ok())
        {
            return;
        }
        let (sender, requests) = mpsc::channel();
        let _ = sender.send(());
        let store = Arc::clone(&self.store);
        let ttl = self.report_ttl;
        let placement = self.placement.clone();
        let started = spawn("deedbook-loads", core, move |core| {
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
        let reports = store.collect();
        placement.update_profiles(core, store);
        update_placement(core, reports, ttl);
    }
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
