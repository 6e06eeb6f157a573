//! When the [application](super::application) of a process runs.

use crate::clock::Tick;
use crate::ids::Namespace;
use crate::protocol;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use std::time::Duration;

/// The longest time from the wake-up of a task to its poll. A task that keeps yielding must let
/// time pass.
const POLL_DELAY: Duration = Duration::from_millis(10);

impl SimulatedCluster {
    /// Whether a process accepts bundles of a namespace.
    pub(in crate::sim) fn serves_namespace(&self, id: NodeId, namespace: &Namespace) -> bool {
        match self.handlers.applications.get(&id) {
            Some(application) => application.hooks.metadata.serves(namespace),
            None => namespace.job().is_none(),
        }
    }

    /// The running processes that accept bundles of a namespace.
    pub(in crate::sim) fn servers_of(&self, namespace: &Namespace) -> impl Iterator<Item = NodeId> {
        let ids = (0..self.nodes.len()).map(NodeId);
        ids.filter(|id| {
            self.node(*id).state == ProcessState::Running && self.serves_namespace(*id, namespace)
        })
    }

    /// Schedules the application of a process at a true time, unless an earlier run is scheduled.
    pub(in crate::sim) fn schedule_application(&mut self, id: NodeId, at: Tick) {
        if let Some(application) = self.handlers.applications.get_mut(&id)
            && application.runs_at.is_none_or(|runs_at| at < runs_at)
        {
            application.runs_at = Some(at);
            self.queue.schedule_at(at, Event::RunApplication(id, at));
        }
    }

    /// Schedules the applications with a task that was woken, perhaps by the test.
    pub(in crate::sim) fn schedule_woken_applications(&mut self) {
        let applications = self.handlers.applications.iter();
        let woken =
            applications.filter_map(|(id, application)| application.take_woken().then_some(*id));
        for id in Vec::from_iter(woken) {
            self.schedule_application(id, self.now().after(POLL_DELAY));
        }
    }

    /// A paused process does not run. Its first step after the pause schedules it again.
    pub(in crate::sim) fn run_application(&mut self, id: NodeId, at: Tick) {
        let application = self.handlers.applications.get_mut(&id);
        let Some((application, node)) = application.zip(self.nodes.get(id.0)) else {
            return;
        };
        let is_due = application.runs_at.take_if(|runs_at| *runs_at == at);
        if is_due.is_none() || node.state != ProcessState::Running {
            return;
        }
        let (clock, broker) = (node.clock, node.broker.clone());
        let (requests, timer) = application.run(&node.protocol, clock.local(at));
        for (bundle, fence) in Vec::from_iter(application.rejected_fences.try_iter()) {
            self.deliver(id, protocol::Event::FenceRejected { bundle, fence });
        }
        // A zombie must not send its requests to the process that has taken its name.
        if self.running(&broker) == Some(id) {
            for request in requests {
                let ticket = self.next_ticket();
                self.submit_ask(&broker, ticket, request);
            }
        }
        if let Some(timer) = timer {
            self.schedule_application(id, clock.true_time(timer).max(at));
        }
    }
}
