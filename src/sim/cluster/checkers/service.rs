//! Which bundles could be served despite the faults, and how soon.

use super::Orphans;
use crate::ids::{BrokerId, BundleId, Holder, Namespace};
use crate::planner::Constraints;
use crate::protocol::Config;
use crate::protocol::signals::SessionSignal;
use crate::sim::cluster::broker::node::Node;
use crate::sim::cluster::faults::active::ActiveFaults;
use crate::sim::cluster::faults::hook_fault::{Behavior, HookKind};
use crate::sim::cluster::world::World;
use crate::state::{OFFERS_SINCE, Phase, Record, View};
use std::time::Duration;

/// The longest backoff that the availability check allows between attempts to open a bundle, as a
/// number of retry intervals.
const BACKOFF_INTERVALS: u32 = 20;

/// How long a worker restarts a failing task before it gives up, in retry intervals.
const TASK_RESTART_INTERVALS: u32 = 16;

/// A read-only view of the processes and their faults, which determines whether a bundle could be
/// served, and how soon.
pub(in crate::sim) struct Service<'a> {
    world: &'a World,
    faults: &'a ActiveFaults,
}

impl<'a> Service<'a> {
    pub(in crate::sim) fn new(world: &'a World, faults: &'a ActiveFaults) -> Self {
        Self { world, faults }
    }

    /// Returns the process in `running` that currently serves `bundle`, if any. A job's partition
    /// counts as served only while its task runs.
    pub(in crate::sim) fn server_of<'n>(
        &self,
        running: &[&'n Node],
        bundle: &BundleId,
    ) -> Option<&'n Node> {
        let serves = |node: &&Node| {
            node.is_mine(self.world.now(), bundle).is_some()
                && !self.world.jobs.is_idle(&node.broker, bundle)
        };
        running.iter().copied().find(serves)
    }

    /// Returns whether a healthy process in `running` could serve `bundle`, and is allowed to by
    /// the constraints of every process in `running`.
    pub(in crate::sim) fn can_be_served(&self, running: &[&Node], bundle: &BundleId) -> bool {
        self.can_be_served_by(running, bundle, |_| true)
    }

    /// Returns whether a healthy process in `running` that satisfies `is_eligible` could serve
    /// `bundle`, and is allowed to by the constraints of every process in `running`.
    pub(super) fn can_be_served_by(
        &self,
        running: &[&Node],
        bundle: &BundleId,
        is_eligible: impl Fn(&Node) -> bool,
    ) -> bool {
        let is_allowed = |broker: &BrokerId| {
            let mut constraints = running.iter().map(|node| node.protocol.constraints());
            constraints.all(|constraints| allows(constraints, broker, bundle.namespace()))
        };
        // Workers must create the namespaces of their partitions themselves.
        let exists = self.world.table().namespace(bundle.namespace()) == Some(Phase::Live)
            || self.world.jobs.has_partition(bundle);
        exists
            && !self.is_pinned_by_split(bundle)
            && (self
                .world
                .servers_of(bundle.namespace())
                .map(|id| self.world.node(id)))
            .filter(|node| running.iter().any(|other| other.broker == node.broker))
            .any(|node| {
                is_eligible(node) && self.is_healthy(node, bundle) && is_allowed(&node.broker)
            })
    }

    /// Returns whether no fault or shutdown keeps a process from acquiring `bundle`. A draining
    /// process counts as healthy if it would serve as the last resort.
    pub(in crate::sim) fn is_healthy(&self, node: &Node, bundle: &BundleId) -> bool {
        let mut faults = self
            .faults
            .broken_hooks()
            .affecting(&node.broker, Some(bundle));
        let mut stalled = node.hooks.values().filter(|hook| hook.stall.is_some());
        self.is_connected(node)
            && node.link.passes_health_check(self.world.now())
            && !node.is_closing
            && !self.world.jobs.fails(&node.broker, bundle)
            && (self.world.upgrade.behavior().serves_as_last_resort || !self.is_drained(node))
            && !faults.any(|fault| fault.affects_kind(HookKind::Acquire))
            && (node.is_async || !stalled.any(|hook| hook.bundle.overlaps(bundle)))
    }

    /// Returns whether a process is drained. The drain is read from the log, so that a broker that
    /// wrongly believes it is drained is still caught.
    pub(super) fn is_drained(&self, node: &Node) -> bool {
        let mut sessions = self.world.members().sessions().iter();
        sessions.any(|(session, info)| {
            info.broker == node.broker
                && info.draining
                && !SessionSignal::Undrained.is_set(self.world.table(), *session)
        })
    }

    /// Whether a process can use the log and the registry.
    fn is_connected(&self, node: &Node) -> bool {
        node.link.is_healthy(self.world.now())
            && !(node.is_old_version && self.world.rules_are_raised())
    }

    /// Returns whether `bundle` is stuck in a split on an unhealthy broker, because protocol
    /// version 1 cannot cancel a split.
    fn is_pinned_by_split(&self, bundle: &BundleId) -> bool {
        let record = self.world.table().get(bundle).map(|row| &row.record);
        let Some(Record::Splitting {
            source: Some(source),
            ..
        }) = record
        else {
            return false;
        };
        let is_broken = |id| !self.is_healthy(self.world.node(id), bundle);
        self.world.table().facts().rules_version < OFFERS_SINCE
            && self.world.running(&source.broker).is_some_and(is_broken)
    }

    /// Returns how long `bundle` may stay unserved under the current faults.
    ///
    /// The limit allows one failover, one attempt on each faulty broker, and one on a healthy
    /// broker. An attempt consists of a backoff, a `release` and an `acquire`. Each broker that
    /// cannot reach the log or the registry adds a failover, because it may also be the leader.
    /// Each failover may restart the backoff of a bundle whose `acquire` has crashed brokers.
    pub(in crate::sim) fn availability_bound(
        &self,
        running: &[&Node],
        bundle: &BundleId,
    ) -> Duration {
        let config = &self.world.config;
        // With a limit on concurrent hooks, those of all other bundles may come first.
        let is_limited = config.hooks_max < 2 * self.world.table().row_count();
        let turns = (2 * self.world.table().row_count()).div_ceil(config.hooks_max);
        let hooks = 2 * u32::try_from(turns).unwrap_or(u32::MAX / 2);
        let visit = |wasted: Duration| {
            config.retry_interval * BACKOFF_INTERVALS
                + (wasted + self.world.delays.hook.max) * hooks
        };
        let broken = running.iter().filter_map(|node| {
            let faults = self
                .faults
                .broken_hooks()
                .affecting(&node.broker, (!is_limited).then_some(bundle));
            let stalled = (node.hooks.values())
                .filter(|hook| is_limited || hook.bundle.overlaps(bundle))
                .filter_map(|hook| Some(hook.stall?.behavior));
            let behaviors = faults.map(|fault| fault.behavior).chain(stalled);
            behaviors.map(|behavior| max_delay(behavior, config)).max()
        });
        let failing = running
            .iter()
            .filter(|node| self.world.jobs.fails(&node.broker, bundle));
        let restarts = failing.map(|_| config.retry_interval * TASK_RESTART_INTERVALS);
        let visits: Duration = broken
            .chain(restarts)
            .chain([Duration::ZERO])
            .map(visit)
            .sum();
        let cut_off = running.iter().filter(|node| !self.is_connected(node));
        let failovers = cut_off.fold(1, |count, _| count + 1);
        let backoff = config.crash_backoff(self.world.table().crashes(bundle)) / 2 * 3;
        let failover = Orphans::bound(config) + backoff.mul_f64(1.0 + config.drift);
        // A holder that cannot read has to notice that, and to wait for another leader.
        let is_cut_off = |holder: &Holder| {
            (running.iter()).any(|node| node.broker == holder.broker && !self.is_connected(node))
        };
        let row = self.world.table().get(bundle);
        let isolation = match row
            .and_then(|row| row.record.holder())
            .is_some_and(is_cut_off)
        {
            true => config.hook_limit + config.in_flight_limit * 2 + Orphans::bound(config),
            false => Duration::ZERO,
        };
        failover * failovers + (isolation + visits).mul_f64(1.0 + config.drift)
    }
}

/// Returns whether `constraints` certainly allow `broker` to own bundles of `namespace`, at least
/// as a secondary. Returns `false` under constraints that this check does not model.
fn allows(constraints: &Constraints, broker: &BrokerId, namespace: &Namespace) -> bool {
    let is_modelled = constraints.drained.is_empty()
        && constraints.anti_affinity.is_empty()
        && constraints.versions.is_empty()
        && constraints.topics_max.is_none();
    let mut primaries = constraints.allowed.values().flat_map(|list| &list.primary);
    is_modelled
        && match constraints.allowed.get(namespace) {
            Some(list) => {
                list.primary.contains(broker)
                    || list.secondary.contains(broker) && list.primaries_min > 0
            }
            // An entry of an allow list may be a host name without a port.
            None => !primaries.any(|entry| broker.as_str().starts_with(entry.as_str())),
        }
}

/// How long one broken hook can keep a bundle from being served.
fn max_delay(behavior: Behavior, config: &Config) -> Duration {
    match behavior {
        Behavior::Fails | Behavior::Panics => Duration::ZERO,
        Behavior::Crashes => Orphans::bound(config),
        Behavior::Hangs => config.hook_limit,
        Behavior::Retries => config.prepare_limit.max(config.hook_limit),
        Behavior::Takes(time) => time,
    }
}
