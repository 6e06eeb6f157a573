//! Injects random faults.

use super::hook_fault::{HookFault, HookKind};
use super::kinds::FaultKind;
use crate::ids::BrokerId;
use crate::sim::cluster::checkers::Orphans;
use crate::sim::cluster::hooks::handlers::HookPlan;
use crate::sim::cluster::runtime::event::{Event, HostFailure};
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::cluster::workload::config::draw_bundle;
use crate::sim::rng::Span;
use std::collections::BTreeMap;
use std::time::Duration;

impl SimulatedCluster {
    /// How often each kind of fault has been injected.
    #[must_use]
    pub fn fault_counts(&self) -> &BTreeMap<FaultKind, u64> {
        &self.fault_counts
    }

    /// Injects a fault, and schedules the next one.
    pub(in crate::sim) fn inject_fault(&mut self) {
        let Some(faults) = self.faults.clone() else {
            return;
        };
        let interval = self.rng.between(faults.every);
        self.queue.schedule(interval, Event::Fault);
        let running: Vec<BrokerId> = self.running_brokers().cloned().collect();
        let Some(broker) = self.rng.pick(&running).cloned() else {
            return;
        };
        let Some((kind, time)) = faults.draw(&mut self.rng) else {
            return;
        };
        if kind.is_of_disk() && self.disk.is_none() {
            return;
        }
        let now = self.now();
        let what = format_args!("{kind:?} of {broker} for {time:?}");
        self.trace.line(now, format_args!("fault"), what);
        *self.fault_counts.entry(kind).or_default() += 1;
        self.apply_fault(kind, &broker, time);
    }

    fn apply_fault(&mut self, kind: FaultKind, broker: &BrokerId, time: Duration) {
        match kind {
            FaultKind::Crash => {
                self.crash(broker);
                self.queue.schedule(time, Event::Start(broker.clone()));
            }
            FaultKind::Death if self.running_brokers().nth(1).is_some() => {
                self.crash(broker);
                let min = Orphans::bound(&self.config);
                let back = self.rng.between(Span { min, max: min * 3 });
                self.queue.schedule(back, Event::Start(broker.clone()));
            }
            FaultKind::Death => {}
            FaultKind::Pause => self.pause(broker, time),
            FaultKind::Replace => self.draw_replacement(broker, time),
            FaultKind::LostAppends => self.lose_appends(broker, time),
            FaultKind::SlowTail => self.slow_tail(broker, time),
            FaultKind::RepeatedTail => self.repeat_tail(broker, time),
            FaultKind::CutLog => self.cut_log(broker, time),
            FaultKind::LogOutage => {
                let running: Vec<BrokerId> = self.running_brokers().cloned().collect();
                running.iter().for_each(|broker| self.cut_log(broker, time));
            }
            FaultKind::CutRegistry => self.cut_registry(broker, time),
            FaultKind::EndedSession => self.end_session(broker),
            FaultKind::TwoLeaders => self.make_two_leaders(time),
            FaultKind::ClockJump => {
                let min = self.config.session_ttl / 2;
                let max = self.config.session_ttl * 10;
                let by = self.rng.between(Span { min, max });
                self.jump_clock(broker, by);
            }
            FaultKind::BadHooks => self.draw_hooks(broker),
            FaultKind::StuckHooks => self.hang_hooks_until_killed(broker, time),
            FaultKind::LateReports
            | FaultKind::StaleReports
            | FaultKind::LostReports
            | FaultKind::WrongReports => self.inject_report_fault(broker, kind, time),
            FaultKind::KilledHost => self.fail_host(HostFailure::Killed),
            FaultKind::PowerCut => self.cut_power(),
            FaultKind::FailedSync => self.fail_sync(),
            FaultKind::FullDisk => self.fill_disk(time),
            FaultKind::StorageOutage => self.cut_storage(time),
            FaultKind::FailingHooks => self.inject_hook_fault(HookFault::fails(), broker, time),
            FaultKind::PanickingHooks => self.inject_hook_fault(HookFault::panics(), broker, time),
            FaultKind::HangingHooks => self.inject_hook_fault(HookFault::hangs(), broker, time * 4),
            FaultKind::RetryingHooks => {
                self.inject_hook_fault(HookFault::retries(), broker, time * 4)
            }
            FaultKind::SlowHooks => {
                let (min, max) = (self.config.hook_limit / 6, self.config.hook_limit * 4);
                let takes = self.rng.between(Span { min, max });
                self.inject_hook_fault(HookFault::takes(takes), broker, time);
            }
        }
    }

    /// Draws which hooks, brokers and keys a fault affects, and whether it is permanent.
    fn inject_hook_fault(&mut self, mut fault: HookFault, broker: &BrokerId, time: Duration) {
        fault = match self.rng.below(8) {
            0..3 => fault.in_hook(HookKind::Acquire),
            3 => fault.in_hook(HookKind::Prepare),
            4 => fault.in_hook(HookKind::Split),
            5 => fault.in_hook(HookKind::Release),
            _ => fault,
        };
        fault = match (
            self.rng.below(4),
            draw_bundle(&mut self.rng, &self.history.table),
        ) {
            (0, Some((bundle, _))) => fault.for_keys_of(bundle),
            (1, Some((bundle, _))) => fault.for_keys_of(bundle).on_broker(broker.clone()),
            _ => fault.on_broker(broker.clone()),
        };
        if self.rng.per_mille(750) {
            fault = fault.lasting(time);
        }
        self.break_hooks(fault);
    }

    /// Two processes of one name end each other's sessions, until the older one is killed.
    fn draw_replacement(&mut self, broker: &BrokerId, time: Duration) {
        if let Some(zombie) = self.running(broker) {
            self.replace(broker, time);
            let noticed = time + self.rng.between(Span::millis(0, 3_000));
            self.queue.schedule(noticed, Event::Kill(zombie));
        }
    }

    /// Ends the leader's session and cuts it off from the registry. It reads the log late, and
    /// keeps writing.
    fn make_two_leaders(&mut self, time: Duration) {
        let leader = self.members().leader_holder();
        if let Some((_, leader)) = leader {
            self.cut_registry(&leader.broker, time);
            self.slow_tail(&leader.broker, time);
            self.end_session(&leader.broker);
        }
    }

    /// Hooks of a process never end, until the process is killed and started again.
    fn hang_hooks_until_killed(&mut self, broker: &BrokerId, time: Duration) {
        if let Some(id) = self.running(broker) {
            self.node_mut(id).link.hooks_stuck = true;
            let noticed = self.config.hook_limit + time;
            self.queue.schedule(noticed, Event::Kill(id));
            self.queue.schedule(noticed, Event::Start(broker.clone()));
        }
    }

    /// Makes a broker's hooks fail, run slowly, or recover.
    fn draw_hooks(&mut self, broker: &BrokerId) {
        let takes = match self.rng.below(8) {
            0 => Span {
                min: self.config.hook_limit / 2,
                max: self.config.hook_limit * 2,
            },
            1..4 => Span {
                min: Duration::from_millis(1),
                max: self.config.hook_limit / 6,
            },
            _ => self.delays.hook,
        };
        let failing_per_mille = match self.rng.below(3) {
            0 => 300,
            _ => 0,
        };
        let plan = HookPlan {
            takes,
            failing_per_mille,
        };
        self.set_hooks(broker, plan);
    }
}
