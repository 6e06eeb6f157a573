//! The checks that depend on time: deadlines during a run, and quiescence at its end.

use super::{Checkers, Service, Violation};
use crate::clock::Tick;
use crate::ids::{BundleId, Holder};
use crate::protocol::signals::apply_undrains;
use crate::sim::cluster::broker::node::{Node, ProcessState};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::faults::active::ActiveFaults;
use crate::sim::cluster::world::World;
use crate::state::{Phase, State};
use crate::table::Destination;

impl Checkers {
    /// Checks the guarantees that have a time limit.
    pub(in crate::sim) fn check_deadlines(&mut self, world: &World, faults: &ActiveFaults) {
        let now = world.now();
        if !self.clocks_are_unreliable(world) && self.clocks_unreliable_until != Tick::ZERO {
            self.clocks_unreliable_until = Tick::ZERO;
            self.check_all_owners(world);
        }
        let nodes = &world.nodes;
        let running = |id: NodeId| {
            let node = nodes.get(id.0)?;
            (node.state == ProcessState::Running).then_some(&node.broker)
        };
        let overdue = self.answers.check(now, running);
        let checked = overdue.and(
            self.registry_rate
                .check(now, world.config.session_ttl, running),
        );
        self.record_violation(checked);

        // The bound on recovery counts from the end of the last fault.
        let sound = |node: &Node| match node.state {
            ProcessState::Running => node.link.is_healthy(now),
            ProcessState::Paused => false,
            ProcessState::Ended => true,
        };
        if !world.nodes.iter().all(sound)
            || !world.disk_is_healthy()
            || faults.has_faulty_hook_plan()
            || world.handlers.has_pending_calls()
            || world.any_is_outdated()
        {
            self.orphans.disturb(now);
        }
        self.sweep_service(world, faults);

        // Without a broker that can take them, only the availability checker judges orphans.
        let mut namespaces = world.table().namespaces();
        let lacks_server = !world.handlers.configurations.is_empty()
            && namespaces.any(|namespace| world.servers_of(namespace).next().is_none());
        if lacks_server || faults.may_prevent_service() {
            self.orphans.suspend(now);
        }
        if world
            .nodes
            .iter()
            .any(|node| node.state == ProcessState::Running)
        {
            let table = &world.history.table;
            let members = &world.history.members;
            let left = self.orphans.check(now, table, members, &world.config);
            self.record_violation(left);
        }
    }

    /// Checks that no wanted bundle has been unserved for too long, if the periodic check of
    /// availability is due.
    fn sweep_service(&mut self, world: &World, faults: &ActiveFaults) {
        let now = world.now();

        if self.availability.due <= now {
            self.availability.due = now.after(world.config.in_flight_limit);
            let result = self.check_availability(world, faults, self.orphans.stable_since());
            self.record_violation(result.map(drop));
        }
    }

    /// Checks that no wanted bundle has been unserved for too long, ignoring time before
    /// `stable_since`. Returns when the oldest current outage began, among the bundles that a healthy
    /// broker could serve.
    pub(in crate::sim) fn check_availability(
        &mut self,
        world: &World,
        faults: &ActiveFaults,
        stable_since: Tick,
    ) -> Result<Option<Tick>, Violation> {
        let stable_since = stable_since.max(faults.broken_hooks().changed_at());
        // A partition must run without being asked for, even after it was unloaded.
        for partition in world.jobs.partitions() {
            if world.table().destination(&partition) != Some(Destination::Suspended) {
                self.availability.want_partition(&partition);
            }
        }
        let running = world.running_nodes();
        let service = Service::new(world, faults);
        self.availability
            .check(world.now(), stable_since, |bundle, is_requested| {
                // A drained broker is the last resort only for what the log shows as wanted (I11).
                let is_eligible = |node: &Node| is_requested || !service.is_drained(node);
                let waits = service.server_of(&running, bundle).is_none()
                    && service.can_be_served_by(&running, bundle, is_eligible);
                waits.then(|| service.availability_bound(&running, bundle))
            })
    }

    /// Checks that the cluster is quiescent: no bundle is in flight or has a dead owner, no drain,
    /// deletion or request is pending, there is a leader, and each broker's table and hooks agree
    /// with the log. Returns the first violation.
    pub(in crate::sim) fn check_quiescent(&self, world: &World) -> Result<(), Violation> {
        let table = world.table();
        for (bundle, row) in table.rows() {
            let has_server = || world.servers_of(bundle.namespace()).next().is_some();
            let is_alive = |holder: &Holder| {
                world.members().is_alive(holder.session) && world.running(&holder.broker).is_some()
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
            let nodes = world.nodes.iter().enumerate();
            nodes.filter(|(_, node)| node.state == ProcessState::Running)
        };
        if running().next().is_none() {
            return Ok(());
        }
        self.check_drained(world)?;
        let facts = table.facts();
        let mut namespaces = facts.namespaces.iter();
        if let Some((name, _)) = namespaces.find(|(_, phase)| **phase == Phase::BeingDeleted) {
            return Err(Violation::NotDeleted(name.clone()));
        }
        if world.members().leader().is_none() {
            return Err(Violation::NobodyLeads);
        }
        for (index, node) in running() {
            world
                .history
                .fold
                .check(&node.broker, node.protocol.table())?;
            self.overload
                .check_quiescent(world, NodeId(index), &node.protocol)?;
            self.hooks.check_quiescent(NodeId(index), &node.protocol)?;
        }
        match self.answers.first_open() {
            Some((ticket, id, due)) => Err(Violation::StillWaiting {
                ticket,
                broker: world.node(id).broker.clone(),
                due,
            }),
            None => Ok(()),
        }
    }

    /// Checks that draining brokers have no bundles left.
    fn check_drained(&self, world: &World) -> Result<(), Violation> {
        let table = world.table();
        let members = apply_undrains(world.members().clone(), table);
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

    /// Records a fault that lasts until `until`, from when the time limits on recovery count again.
    pub(in crate::sim) fn disturb(&mut self, until: Tick) {
        self.orphans.disturb(until);
    }

    /// Returns whether there has been no fault or membership change at or after `moment`.
    pub(in crate::sim) fn is_stable_since(&self, moment: Tick) -> bool {
        self.orphans.is_stable_since(moment)
    }

    /// Records an action of the operator. This restarts the time within which bundles must be
    /// served while a chaos run's faults are permanent.
    pub(in crate::sim) fn on_operator_action(&mut self, now: Tick) {
        self.availability.disturb(now);
    }

    /// Returns when a process last started, began to close or ended, or the operator last acted.
    pub(in crate::sim) fn undisturbed_since(&self) -> Tick {
        self.availability.disturbed()
    }

    /// The bundles that must be served.
    pub(in crate::sim) fn wanted(&self) -> impl Iterator<Item = &BundleId> {
        self.availability.wanted()
    }

    /// Requires a bundle to be served from now on.
    pub(in crate::sim) fn want(&mut self, bundle: &BundleId) {
        self.availability.want(bundle);
    }
}
