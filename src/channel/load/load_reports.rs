//! Where a broker's load reports go.

use super::guarded_placement::GuardedPlacement;
use crate::balance::{LeaderBalancer, LoadStore, Reported};
use crate::channel::observe::health::Health;
use crate::channel::runtime::core::Core;
use crate::channel::runtime::queue::Message;
use crate::channel::runtime::spawn::spawn;
use crate::planner::{AtRandom, ClusterLoad, LoadReport, Placement, Shared};
use crate::protocol::Event;
use crate::sync::Mutex;
use crate::sync::mpsc::{self, Receiver, Sender};
use std::sync::Arc;
use std::time::Duration;

/// Publishes the load reports of a broker, and shows placement those of all brokers.
#[derive(Debug)]
pub(crate) struct LoadReports {
    pub(super) store: Arc<dyn LoadStore>,
    placement: PlacementKind,
    /// How long a report counts: for placement as long as for the balancer.
    report_ttl: Duration,
    /// Guards the way to the thread that reads the reports where that may wait. It starts with the
    /// first report that needs it, and ends with the last handle.
    reader: Mutex<Option<Sender<()>>>,
}

/// Whether placement goes by load, even if no constraint needs it.
#[derive(Clone, Debug)]
pub(crate) enum PlacementKind {
    /// With a second handle of the placement, by which it gets the profiles.
    ByLoad(Shared),
    IgnoresLoad,
}

/// Returns the placement of a broker: what its balancer makes of the given one, or else chance.
pub(crate) fn placement(
    given: Option<Box<dyn Placement>>,
    balancer: Option<&LeaderBalancer>,
) -> (Box<dyn Placement>, PlacementKind) {
    let chosen = match balancer {
        Some(balancer) => (balancer.unstable_brokers()).placement(balancer.shedder(), given),
        None => given,
    };
    match chosen.map(|chosen| Shared::new(Box::new(GuardedPlacement(chosen)))) {
        Some(shared) => (Box::new(shared.clone()), PlacementKind::ByLoad(shared)),
        None => (Box::<AtRandom>::default(), PlacementKind::IgnoresLoad),
    }
}

impl PlacementKind {
    fn update_profiles(&self, core: &Core, store: &dyn LoadStore) {
        if let Self::ByLoad(placement) = self {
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
        }
    }

    /// Publishes the load of this broker, in place of its last report. Never waits for the store.
    pub(crate) fn publish(&self, core: &Arc<Core>, report: LoadReport) {
        self.store.publish_report(&core.broker, report);
        let is_needed = matches!(self.placement, PlacementKind::ByLoad(_))
            || core.protocol.read().constraints().need_load();
        if !is_needed {
            return;
        }
        match self.store.collect_now() {
            Some(reports) => {
                self.placement.update_profiles(core, &*self.store);
                update_placement(core, reports, self.report_ttl);
            }
            None => self.read_later(core),
        }
    }

    /// Has the reports read on a thread of their own.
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
        let (core, store, ttl) = (Arc::clone(core), Arc::clone(&self.store), self.report_ttl);
        let placement = self.placement.clone();
        let started = spawn("deedbook-loads", move || {
            read(&core, &*store, &placement, ttl, &requests)
        });
        // If no thread can be spawned, the next report tries again.
        *reader = started.ok().map(|_| sender);
    }
}

/// The thread: reads the reports once for all that have asked meanwhile.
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

/// Shows placement the reports that are not too old.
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
