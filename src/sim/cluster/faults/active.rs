//! The faults that are in effect, and those that may still be injected.

use super::broken_hooks::{BrokenHooks, NEVER};
use super::hook_fault::{Behavior, HookFault};
use super::kinds::{FaultKind, Faults};
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::sim::cluster::broker::network::Link;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::hooks::handlers::HookPlan;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::world::World;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The settings for random faults, and the active faults that survive a broker's restart. The
/// faults of a single process are in its [`Link`].
#[derive(Debug, Default)]
pub(in crate::sim) struct ActiveFaults {
    /// The faults to inject at random; `None` if none were configured, or injection has ended.
    random: Option<Faults>,
    counts: BTreeMap<FaultKind, u64>,
    hook_plans: BTreeMap<BrokerId, HookPlan>,
    report_faults: BTreeMap<BrokerId, ReportFault>,
    broken_hooks: BrokenHooks,
    permanent: PermanentFaults,
}

/// A randomly chosen fault that is about to be injected: its kind, its broker and its duration.
pub(super) struct DrawnFault {
    pub(super) kind: FaultKind,
    pub(super) broker: BrokerId,
    pub(super) duration: Duration,
}

/// A fault of one broker's load reports, and the time at which it ends.
#[derive(Debug)]
struct ReportFault {
    kind: FaultKind,
    until: Tick,
}

/// The permanent faults of brokers, which survive restarts. Permanent hook faults are in
/// [`BrokenHooks`] instead.
#[derive(Debug, Default)]
struct PermanentFaults {
    /// The brokers that have no fault of their own. Empty until faults become permanent.
    healthy: BTreeSet<BrokerId>,
    /// When the faults became permanent.
    since: Tick,
    /// The brokers that never start again.
    down: BTreeSet<BrokerId>,
    links: BTreeMap<BrokerId, Link>,
}

impl ActiveFaults {
    pub(in crate::sim) fn new(random: Option<Faults>) -> Self {
        Self {
            random,
            ..Self::default()
        }
    }

    /// Draws a random fault for a running broker, and schedules the next draw. Returns `None` if
    /// injection is off, there is no broker or kind to choose, or the fault needs a disk that the
    /// cluster lacks.
    pub(super) fn draw_next(&mut self, world: &mut World) -> Option<DrawnFault> {
        let faults = self.random.as_ref()?;
        let interval = world.rng.between(faults.every);
        world.queue.schedule(interval, Event::Fault);
        let running: Vec<BrokerId> = world.running_brokers().cloned().collect();
        let broker = world.rng.pick(&running)?.clone();
        let (kind, duration) = faults.draw(&mut world.rng)?;
        if kind.is_of_disk() && world.disk.is_none() {
            return None;
        }
        world.trace_fault(format_args!("{kind:?} of {broker} for {duration:?}"));
        *self.counts.entry(kind).or_default() += 1;
        Some(DrawnFault {
            kind,
            broker,
            duration,
        })
    }

    pub(in crate::sim) fn counts(&self) -> &BTreeMap<FaultKind, u64> {
        &self.counts
    }

    /// Stops injecting random faults, and returns the kinds that were enabled.
    pub(in crate::sim) fn stop_injecting(&mut self) -> Vec<FaultKind> {
        self.random
            .take()
            .map(|faults| faults.kinds)
            .unwrap_or_default()
    }

    pub(in crate::sim) fn reset_reports_and_hook_plans(&mut self) {
        self.report_faults.clear();
        self.hook_plans.clear();
    }

    pub(in crate::sim) fn hook_plan(&self, broker: &BrokerId) -> Option<&HookPlan> {
        self.hook_plans.get(broker)
    }

    pub(in crate::sim) fn set_hook_plan(&mut self, broker: &BrokerId, plan: HookPlan) {
        self.hook_plans.insert(broker.clone(), plan);
    }

    pub(in crate::sim) fn has_faulty_hook_plan(&self) -> bool {
        self.hook_plans.values().any(|plan| plan.is_faulty())
    }

    /// Returns whether hook faults or permanent faults are in effect, so that a bundle may find no
    /// broker that can acquire it.
    pub(in crate::sim) fn may_prevent_service(&self) -> bool {
        !self.broken_hooks().is_empty() || !self.healthy_brokers().is_empty()
    }

    pub(in crate::sim) fn report_fault(&self, broker: &BrokerId, now: Tick) -> Option<FaultKind> {
        let fault = self.report_faults.get(broker)?;
        (now < fault.until).then_some(fault.kind)
    }

    pub(in crate::sim) fn broken_hooks(&self) -> &BrokenHooks {
        &self.broken_hooks
    }

    pub(in crate::sim) fn add_hook_fault(&mut self, world: &mut World, fault: HookFault) {
        world.trace_fault(format_args!("{fault}"));
        self.broken_hooks.add(world.now(), fault);
    }

    pub(in crate::sim) fn add_storage_outage(&mut self, world: &mut World, time: Duration) {
        let cut = &mut self.broken_hooks.storage_cut;
        *cut = world.now().after(time).max(*cut);
        self.add_hook_fault(world, HookFault::fails().lasting(time));
    }

    /// Drops the hook faults that have no effect any more.
    pub(in crate::sim) fn expire(&mut self, now: Tick) {
        self.broken_hooks.expire(now);
    }

    /// Ends all hook faults. Stalled hooks continue.
    pub(in crate::sim) fn repair_hooks(&mut self, world: &mut World) {
        self.make_hook_faults_permanent(world, |_| false, 0);
    }

    /// Makes the hook faults that `keep` selects permanent, and ends the others. Hooks stalled by
    /// an ended fault continue, but a hanging or retrying async hook stays stuck with a probability
    /// of `stuck_per_mille` in 1,000.
    pub(in crate::sim) fn make_hook_faults_permanent(
        &mut self,
        world: &mut World,
        keep: impl Fn(&HookFault) -> bool,
        stuck_per_mille: u64,
    ) {
        let now = world.now();
        self.broken_hooks.make_permanent(now, keep);
        for (index, node) in world.nodes.iter_mut().enumerate() {
            for (hook, running) in &mut node.hooks {
                let Some(stall) = &mut running.stall else {
                    continue;
                };
                let fault =
                    self.broken_hooks
                        .find(now, &node.broker, &running.bundle, running.kind);
                let may_stick = node.is_async && stuck_per_mille > 0;
                match stall.behavior {
                    Behavior::Takes(_) if fault.is_some() => {}
                    Behavior::Hangs | Behavior::Retries
                        if fault.is_some() || may_stick && world.rng.per_mille(stuck_per_mille) =>
                    {
                        stall.until = NEVER;
                    }
                    _ => {
                        stall.until = Tick::ZERO;
                        let event = Event::StalledHook(NodeId(index), *hook);
                        world.queue.schedule(Duration::ZERO, event);
                    }
                }
            }
        }
    }

    /// Injects a temporary fault into a broker's reports.
    pub(in crate::sim) fn inject_report_fault(
        &mut self,
        world: &World,
        broker: &BrokerId,
        kind: FaultKind,
        time: Duration,
    ) {
        let until = world.now().after(time);
        self.report_faults
            .insert(broker.clone(), ReportFault { kind, until });
    }

    /// Records that faults are permanent from `now` on, and that the `healthy` brokers are spared.
    pub(in crate::sim) fn begin_permanent(&mut self, healthy: BTreeSet<BrokerId>, now: Tick) {
        self.permanent.healthy = healthy;
        self.permanent.since = now;
    }

    pub(in crate::sim) fn end_permanent(&mut self) {
        self.permanent = PermanentFaults::default();
    }

    pub(in crate::sim) fn permanent_since(&self) -> Tick {
        self.permanent.since
    }

    /// Returns the brokers that have no permanent fault. The set is empty until the simulation
    /// makes its faults permanent.
    pub(in crate::sim) fn healthy_brokers(&self) -> &BTreeSet<BrokerId> {
        &self.permanent.healthy
    }

    pub(in crate::sim) fn replace_healthy(&mut self, broker: &BrokerId, successor: BrokerId) {
        self.permanent.healthy.remove(broker);
        self.permanent.healthy.insert(successor);
    }

    /// Prevents a broker from starting again.
    pub(in crate::sim) fn keep_down(&mut self, broker: BrokerId) {
        self.permanent.down.insert(broker);
    }

    pub(in crate::sim) fn stays_down(&self, broker: &BrokerId) -> bool {
        self.permanent.down.contains(broker)
    }

    pub(in crate::sim) fn set_permanent_link(&mut self, broker: BrokerId, link: Link) {
        self.permanent.links.insert(broker, link);
    }

    /// Returns the connection state with which a broker's next process starts: its permanent
    /// faults, if it has any.
    pub(in crate::sim) fn permanent_link(&self, broker: &BrokerId) -> Link {
        self.permanent
            .links
            .get(broker)
            .cloned()
            .unwrap_or_default()
    }
}
