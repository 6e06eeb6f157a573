//! Judges the service as users do: feeds the checkers of availability and of retries, and lets a
//! cluster live with its broken hooks.

use super::checkers::{Conditions, Orphans, Violation, Work, frees};
use super::event::{Event, SWEEP_INTERVAL};
use super::failure::Failure;
use super::hook_fault::{Behavior, HookKind};
use super::node::{Life, Node};
use super::node_id::NodeId;
use super::state::SimulatedCluster;
use crate::clock::Tick;
use crate::ids::BundleId;
use crate::protocol::{Action, Config, Request};
use crate::sim::dice::Span;
use crate::state::{Entry, Phase, View};
use crate::table::Applied;
use std::time::Duration;

/// Longer than any run.
const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);

/// For how many retry intervals a cluster with broken hooks is watched at least.
const WATCHED_INTERVALS: u32 = 50;

impl SimulatedCluster {
    /// Notes what a request allows: work on its bundle, and perhaps that the bundle stays free.
    pub(super) fn note_request(&mut self, id: NodeId, request: &Request) {
        let Request::Bundle { bundle, action, .. } = request else {
            return;
        };
        self.retries.reset(bundle);
        let row = self.node(id).protocol.table().get(bundle);
        if let (Action::Unload, Some(row)) = (action, row)
            && row.record.holder().is_some()
        {
            self.availability.may_free(bundle, row.version);
        }
    }

    /// Notes the bundles that a leaving broker frees.
    pub(super) fn note_append(&mut self, id: NodeId, entry: &Entry) {
        let node = self.node(id);
        let members = node.protocol.members();
        let has_heir = members.is_some_and(|members| {
            let mut all = members.sessions().values();
            all.any(|member| node.protocol.is_destination(&member.broker))
        });
        for change in entry.changes().iter().filter(|_| !has_heir) {
            if change.next.as_ref().is_some_and(frees) {
                self.availability.may_free(&change.bundle, change.expected);
            }
        }
    }

    /// Follows an entry of the history.
    pub(super) fn note_entry(&mut self, entry: &Entry, applied: &Applied) {
        self.availability.note(applied);
        for change in entry.changes() {
            self.count_work(&change.bundle, Work::Change);
        }
    }

    /// Counts a failed hook. That of a future child or merged bundle counts for the present one.
    pub(super) fn note_failed_hook(&mut self, bundle: &BundleId) {
        let present = self
            .table()
            .at_key(bundle.namespace(), bundle.range().lower());
        if let Some(present) = present.map(|(present, _)| present.clone()) {
            self.count_work(&present, Work::FailedHook);
        }
    }

    fn count_work(&mut self, bundle: &BundleId, work: Work) {
        if !self.broken_hooks.is_used {
            return;
        }
        let conditions = Conditions {
            now: self.now(),
            calm_since: self.orphans.calm_since(),
            brokers: u32::try_from(self.brokers.len()).unwrap_or(u32::MAX),
            retry_interval: self.config.retry_interval,
        };
        let result = self.retries.count(bundle, work, conditions);
        self.note(result);
    }

    /// Checks the availability of all bundles, if that is due.
    pub(super) fn sweep_service(&mut self) {
        let now = self.now();
        self.broken_hooks.expire(now);
        if self.broken_hooks.is_used && self.availability.due <= now {
            self.availability.due = now.after(self.config.in_flight_limit);
            let result = self.check_availability(self.orphans.calm_since());
            self.note(result.map(drop));
        }
    }

    /// Returns how many bundles wait for an owner although a healthy broker could serve them.
    fn check_availability(&mut self, calm_since: Tick) -> Result<usize, Violation> {
        let calm_since = calm_since.max(self.broken_hooks.changed_at());
        let running = self.nodes.iter().filter(|node| node.life == Life::Running);
        let running: Vec<&Node> = running.collect();
        let mut availability = std::mem::take(&mut self.availability);
        let result = availability.check(self.now(), calm_since, |bundle| {
            let is_live = self.table().namespace(bundle.namespace()) == Some(Phase::Live);
            let serves = |node: &&Node| node.is_mine(self.now(), bundle).is_some();
            let waits = is_live
                && !running.iter().any(serves)
                && running.iter().any(|node| self.is_healthy(node, bundle));
            waits.then(|| self.availability_bound(&running, bundle))
        });
        self.availability = availability;
        result
    }

    /// Whether a process may get a bundle, and would acquire it.
    fn is_healthy(&self, node: &Node, bundle: &BundleId) -> bool {
        let mut faults = self.broken_hooks.of(&node.broker, bundle);
        let mut held_up = node.hooks.values().filter(|hook| hook.held.is_some());
        node.protocol.is_destination(&node.broker)
            && *node.protocol.constraints() == Default::default()
            && !faults.any(|fault| fault.affects_kind(HookKind::Acquire))
            && !held_up.any(|hook| hook.bundle.overlaps(bundle))
    }

    /// How long a bundle may be unserved: the time of a failover, one backoff, and for each broker
    /// with a fault one more backoff and the time that its `release` and `acquire` can waste.
    fn availability_bound(&self, running: &[&Node], bundle: &BundleId) -> Duration {
        let backoff = backoff_max(&self.config);
        let wasted = running.iter().filter_map(|node| {
            let faults = self.broken_hooks.of(&node.broker, bundle);
            let longest = faults.map(|fault| time_wasted(fault.behavior, &self.config));
            Some(backoff + longest.max()? * 2)
        });
        let retries = backoff + wasted.sum::<Duration>();
        Orphans::bound(&self.config) + retries.mul_f64(1.0 + self.config.drift)
    }

    /// Ends all faults but those of hooks, stops the operator and the balancer, and waits until
    /// every bundle is served that can be. In half of the runs no client asks meanwhile.
    pub(super) fn live_with_broken_hooks(
        &mut self,
        look: &mut dyn FnMut(&Self),
    ) -> Result<(), Box<Failure>> {
        let between = |min, max| Span { min, max };
        let (never, ttl) = (between(YEAR, YEAR), self.config.session_ttl);
        let clients_ask = self.dice.per_mille(500);
        if let Some(workload) = &mut self.workload {
            (workload.every, workload.balance_every) = (never, never);
            workload.clients_every = if clients_ask {
                between(ttl / 10, ttl / 2)
            } else {
                never
            };
        }
        self.end_cluster_faults();
        self.end_upgrade();
        for broker in self.brokers.keys() {
            let start = Event::Start(broker.clone());
            self.queue.schedule(Duration::ZERO, start);
        }
        let watched = self
            .now()
            .after(self.config.retry_interval * WATCHED_INTERVALS);
        // Brokers that keep losing their sessions from here on do so by their own fault.
        let settled = self.now().after(self.quiet_limit());
        loop {
            self.pass_time(SWEEP_INTERVAL, look)?;
            match self.check_availability(self.orphans.calm_since().min(settled)) {
                Ok(0) if self.now() >= watched => return Ok(()),
                Ok(_) => {}
                Err(violation) => return Err(Box::new(self.failure(violation))),
            }
        }
    }
}

/// The longest wait between two attempts to acquire a bundle.
fn backoff_max(config: &Config) -> Duration {
    config.retry_interval * 32
}

/// How long one broken hook can keep a bundle from being served.
fn time_wasted(behavior: Behavior, config: &Config) -> Duration {
    match behavior {
        Behavior::Fails | Behavior::Panics => Duration::ZERO,
        Behavior::Hangs => config.hook_limit,
        Behavior::Retries => config.prepare_limit + config.hook_limit,
        Behavior::Takes(time) => time,
    }
}
