//! Publishes load reports, and passes them to placement.
//!
//! If every broker kept reading all reports, a server's traffic would grow with the square of the
//! brokers. A follower places nothing while the log is idle, so it skips these reads. It catches up
//! when it is about to place many bundles: when it is elected, drained or closed.

use super::guarded_placement::GuardedPlacement;
use crate::balance::{LeaderBalancer, LoadStore, Reported, placement_for};
use crate::channel::observe::failures::{Failures, Source};
use crate::channel::observe::health::Health;
use crate::channel::runtime::core::Core;
use crate::channel::runtime::deferred::Retry;
use crate::channel::runtime::queue::Message;
use crate::channel::runtime::spawn::spawn;
use crate::clock::Tick;
use crate::planner::{AtRandom, ClusterLoad, LoadReport, Placement, Shared, SpreadJobs};
use crate::protocol::Event;
use crate::sync::Mutex;
use crate::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::sync::mpsc::{self, Receiver, Sender};
use std::sync::Arc;
use std::time::Duration;

const THREAD: &str = "deedbook-loads";

/// How long `close` waits for the reports at most, and no more than a tenth of its timeout.
const CLOSE_WAIT_MAX: Duration = Duration::from_millis(500);

/// Publishes the load reports of a broker, and passes those of all brokers to placement.
#[derive(Debug)]
pub(crate) struct LoadReports {
    pub(super) store: Arc<dyn LoadStore>,
    placement: PlacementKind,
    /// How long a report is valid. Placement and the balancer use the same TTL.
    report_ttl: Duration,
    /// Guards the sender to the thread that reads reports from a blocking store. The thread starts
    /// on first use, and ends with the last handle.
    reader: Mutex<Option<Sender<ReadRequest>>>,
    /// The table's next position when a report last caused a read.
    read_at: AtomicU64,
    /// Whether a read was skipped since the last one.
    is_stale: AtomicBool,
}

/// Asks the thread to read the reports.
#[derive(Clone, Copy, Debug, Default)]
struct ReadRequest {
    /// The deadline of a `close` that waits for them.
    close_by: Option<Tick>,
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
            read_at: AtomicU64::new(u64::MAX),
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
            None if self.is_read_due(core) => self.read_later(core, ReadRequest::default()),
            None => self.is_stale.store(true, Ordering::Relaxed),
        }
    }

    /// Reads the reports in the background, if a read was skipped.
    pub(crate) fn refresh(&self, core: &Arc<Core>) {
        if self.is_stale.load(Ordering::Relaxed) {
            self.read_later(core, ReadRequest::default());
        }
    }

    /// Begins to close the broker, once placement has the reports to choose destinations by.
    pub(crate) fn refresh_and_close(&self, core: &Arc<Core>, within: Duration) {
        let now = core.clock.now();
        let deadline = now.after(within);
        if !self.is_stale.load(Ordering::Relaxed) {
            return close(core, deadline);
        }
        let close_by = Some(deadline);
        self.read_later(core, ReadRequest { close_by });
        // The store may not answer. A second request to close changes nothing.
        let later = Arc::clone(core);
        core.queue.push(Message::Defer(Retry {
            deadline: now.after(CLOSE_WAIT_MAX.min(within / 10)),
            waits_for_readiness: false,
            submit: Box::new(move |_| close(&later, deadline)),
        }));
    }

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
        let position = protocol.table().next().get();
        let has_log_changed = self.read_at.swap(position, Ordering::Relaxed) != position;
        needs_fresh_load || has_log_changed
    }

    /// Requests a read of the reports on a background thread.
    fn read_later(&self, core: &Arc<Core>, request: ReadRequest) {
        self.is_stale.store(false, Ordering::Relaxed);
        let mut reader = self.reader.lock();
        if reader
            .as_ref()
            .is_some_and(|sender| sender.send(request).is_ok())
        {
            return;
        }
        // A panic of the store has ended the last thread, if there was one.
        core.failures.set(Source::Thread(THREAD), None);
        let (sender, requests) = mpsc::channel();
        let _ = sender.send(request);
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
    requests: &Receiver<ReadRequest>,
) {
    while let Ok(first) = requests.recv() {
        let all = requests.try_iter().chain([first]);
        let close_by = all.filter_map(|request| request.close_by).min();
        let reports = store.collect();
        placement.update_profiles(core, store);
        update_placement(core, reports, ttl);
        if let Some(deadline) = close_by {
            close(core, deadline);
        }
    }
}

fn close(core: &Core, deadline: Tick) {
    core.queue.push(Message::Step(Event::Close { deadline }));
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
