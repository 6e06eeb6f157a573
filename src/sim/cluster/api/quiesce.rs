//! The end of a run: without faults and work the cluster must become quiescent.

use super::failure::Failure;
use crate::ids::{BrokerId, Holder};
use crate::protocol::signals::apply_undrains;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::{Orphans, Violation};
use crate::sim::cluster::runtime::event::{Event, SWEEP_INTERVAL};
use crate::sim::cluster::state::SimulatedCluster;
use crate::state::{Phase, State};
use crate::table::Destination;
use std::time::Duration;

impl SimulatedCluster {
    /// Ends the faults and the workload, waits until the cluster is quiescent, and checks its
    /// state: each bundle is free or owned by a live broker, no bundle is in flight, no request is
    /// pending, there is a leader, hooks agree with the table, and no counter has lost an
    /// increment.
    ///
    /// # Errors
    ///
    /// [`Failure`] if it is not quiescent within [`quiet_limit`](Self::quiet_limit).
    pub fn quiesce(&mut self) -> Result<(), Box<Failure>> {
        self.end_workload();
        self.end_faults();
        self.wait_until_quiescent(&mut |_| {}).map(|_| ())
    }

    /// The time within which a cluster without faults and workload must become quiescent: requests
    /// complete, orphaned bundles get an owner, and closed brokers restart.
    #[must_use]
    pub fn quiet_limit(&self) -> Duration {
        let orphans = Orphans::bound(&self.config);
        let hooks = self.config.hook_limit * 2;
        // The deletion of a namespace may wait for the leader's next check.
        let namespaces = self.config.monitor_interval * 2;
        orphans * 2 + hooks + namespaces + self.config.command_limit + Duration::from_secs(60)
    }

    /// As [`quiesce`](Self::quiesce), after all brokers have started again, except perhaps one
    /// whose bundles must find new owners. Then checks that all brokers serve lookups. Returns the
    /// time until the cluster was quiescent. `observe` is called at each event.
    pub(in crate::sim) fn heal(
        &mut self,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<Duration, Box<Failure>> {
        self.end_workload();
        self.end_faults();
        self.end_upgrade();
        if self.rng.per_mille(500) {
            self.take_down_random_broker();
        }
        for broker in self.brokers.keys() {
            let start = Event::Start(broker.clone());
            self.queue.schedule(Duration::ZERO, start);
        }
        let took = self.wait_until_quiescent(observe)?;
        self.check_service(observe)?;
        Ok(took)
    }

    /// Kills a running broker permanently, unless it is the last one.
    fn take_down_random_broker(&mut self) {
        let running: Vec<BrokerId> = self.running_brokers().cloned().collect();
        let lost = self.rng.pick(&running).cloned();
        let Some(broker) = lost.filter(|_| running.len() > 1) else {
            return;
        };
        self.take_down(&broker);
    }

    /// Waits until the cluster has been quiescent for long enough that the leader has checked every
    /// bundle again.
    fn wait_until_quiescent(
        &mut self,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<Duration, Box<Failure>> {
        let began = self.now();
        let crashes = self
            .table()
            .crashed()
            .map(|bundle| self.table().crashes(bundle));
        let backoff = self
            .config
            .crash_backoff(crashes.max().map_or(0, |most| most + 1));
        let limit = self.quiet_limit() + backoff * 2;
        let round = self.config.monitor_interval * 2;
        let mut since = None;
        loop {
            self.advance_until(SWEEP_INTERVAL, |cluster| {
                observe(cluster);
                false
            })?;
            let now = self.now();
            match self.check_quiescent() {
                Ok(()) => {
                    let since = *since.get_or_insert(now);
                    if now.since(since) >= round {
                        self.check_counters();
                        return self.run_result().map(|()| since.since(began));
                    }
                }
                Err(violation) if now.since(began) >= limit => {
                    return Err(Box::new(self.failure(violation)));
                }
                Err(_) => since = None,
            }
        }
    }

    fn check_quiescent(&self) -> Result<(), Violation> {
        let table = self.table();
        for (bundle, row) in table.rows() {
            let has_server = || self.servers_of(bundle.namespace()).next().is_some();
            let is_alive = |holder: &Holder| {
                self.members().is_alive(holder.session) && self.running(&holder.broker).is_some()
            };
            let is_quiet = match row.record.state() {
                _ if !has_server() => true,
                State::Owned => {
                    row.record.holder().is_some_and(is_alive) && table.offer(bundle).is_none()
                }
                State::Free | State::Deleted => true,
                _ => table.destination(bundle) == Some(Destination::Suspended),
            };
            if !is_quiet {
                return Err(Violation::NotAtRest {
                    bundle: bundle.clone(),
                    row: row.clone(),
                });
            }
        }
        let running = || {
            let nodes = self.nodes.iter().enumerate();
            nodes.filter(|(_, node)| node.state == ProcessState::Running)
        };
        if running().next().is_none() {
            return Ok(());
        }
        self.check_drained()?;
        let mut namespaces = table.facts().namespaces.iter();
        if let Some((name, _)) = namespaces.find(|(_, phase)| **phase == Phase::BeingDeleted) {
            return Err(Violation::NotDeleted(name.clone()));
        }
        if self.members().leader().is_none() {
            return Err(Violation::NobodyLeads);
        }
        for (index, node) in running() {
            self.history
                .fold
                .check(&node.broker, node.protocol.table())?;
            self.overload
                .check_quiescent(NodeId(index), &node.protocol)?;
            self.hooks.check_quiescent(NodeId(index), &node.protocol)?;
        }
        match self.answers.first_open() {
            Some((ticket, id, due)) => Err(Violation::StillWaiting {
                ticket,
                broker: self.node(id).broker.clone(),
                due,
            }),
            None => Ok(()),
        }
    }

    /// Checks that draining brokers have no bundles left.
    fn check_drained(&self) -> Result<(), Violation> {
        let table = self.table();
        let members = apply_undrains(self.members().clone(), table);
        for (session, info) in members.sessions().iter().filter(|(_, info)| info.draining) {
            let holder = Holder::new(info.broker.clone(), *session);
            let mut left = table
                .held_by(&holder)
                .chain(table.destined_to(&info.broker));
            if let Some((bundle, row)) = left.next() {
                return Err(Violation::NotAtRest {
                    bundle: bundle.clone(),
                    row: row.clone(),
                });
            }
        }
        Ok(())
    }
}
