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
use crate::state::{Entry, OFFERS_SINCE, Phase, Record, View};
use crate::table::Applied;
use std::time::Duration;

/// Longer than any run.
const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);

/// The longest backoff, in retry intervals.
const BACKOFF_INTERVALS: u32 = 20;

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

    /// Notes whether a process is leaving and knows no broker that could take its bundles.
    pub(super) fn note_members(&mut self, id: NodeId) {
        let node = self.node_mut(id);
        let all = || {
            node.protocol
                .members()
                .into_iter()
                .flat_map(|list| list.sessions().values())
        };
        let leaves = node.is_closing || all().any(|own| own.broker == node.broker && own.draining);
        let has_heir = all().any(|member| node.protocol.is_destination(&member.broker));
        node.had_no_heir |= leaves && !has_heir;
    }

    /// Notes the bundles that the last broker frees when it leaves.
    pub(super) fn note_append(&mut self, id: NodeId, entry: &Entry) {
        let had_no_heir = self.node(id).had_no_heir;
        for change in entry.changes().iter().filter(|_| had_no_heir) {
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
        if self.availability.due <= now {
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
                && !self.is_tied_by_split(bundle)
                && running.iter().any(|node| self.is_healthy(node, bundle));
            waits.then(|| self.availability_bound(&running, bundle))
        });
        self.availability = availability;
        result
    }

    /// Whether a process may get a bundle, and would acquire it.
    fn is_healthy(&self, node: &Node, bundle: &BundleId) -> bool {
        let mut faults = self.broken_hooks.of(&node.broker, Some(bundle));
        let mut held_up = node.hooks.values().filter(|hook| hook.held.is_some());
        node.protocol.is_destination(&node.broker)
            && *node.protocol.constraints() == Default::default()
            && !faults.any(|fault| fault.affects_kind(HookKind::Acquire))
            && !held_up.any(|hook| hook.bundle.overlaps(bundle))
    }

    /// Whether protocol version 1, which cannot cancel a split, ties a bundle to a broken broker.
    fn is_tied_by_split(&self, bundle: &BundleId) -> bool {
        let record = self.table().get(bundle).map(|row| &row.record);
        let Some(Record::Splitting {
            source: Some(source),
            ..
        }) = record
        else {
            return false;
        };
        let is_broken = |id| !self.is_healthy(self.node(id), bundle);
        self.table().facts().rules_version < OFFERS_SINCE
            && self.running(&source.broker).is_some_and(is_broken)
    }

    /// How long a bundle may be unserved: the time of a failover, and a visit to each broker with a
    /// fault and to a healthy one. A visit is a backoff, a `release` and an `acquire`.
    fn availability_bound(&self, running: &[&Node], bundle: &BundleId) -> Duration {
        let config = &self.config;
        // With a limit on concurrent hooks, those of all other bundles may come first.
        let is_limited = config.hooks_max < 2 * self.table().row_count();
        let turns = (2 * self.table().row_count()).div_ceil(config.hooks_max);
        let hooks = 2 * u32::try_from(turns).unwrap_or(u32::MAX / 2);
        let visit = |wasted: Duration| {
            config.retry_interval * BACKOFF_INTERVALS + (wasted + self.delays.hook.max) * hooks
        };
        let broken = running.iter().filter_map(|node| {
            let faults = self
                .broken_hooks
                .of(&node.broker, (!is_limited).then_some(bundle));
            faults
                .map(|fault| time_wasted(fault.behavior, config))
                .max()
        });
        let visits: Duration = broken.chain([Duration::ZERO]).map(visit).sum();
        Orphans::bound(config) + visits.mul_f64(1.0 + config.drift)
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
        let mut watched = self
            .now()
            .after(self.config.retry_interval * WATCHED_INTERVALS);
        if self.dice.per_mille(100) {
            // Long enough for a bundle to hang on every broker in turn.
            let brokers = u32::try_from(self.brokers.len()).unwrap_or(0);
            watched = watched.after(self.config.hook_limit * brokers);
        }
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

/// How long one broken hook can keep a bundle from being served.
fn time_wasted(behavior: Behavior, config: &Config) -> Duration {
    match behavior {
        Behavior::Fails | Behavior::Panics => Duration::ZERO,
        Behavior::Hangs => config.hook_limit,
        Behavior::Retries => config.prepare_limit.max(config.hook_limit),
        Behavior::Takes(time) => time,
    }
}
