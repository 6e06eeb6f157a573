//! Injects random faults.

use super::broken_hooks::NEVER;
use super::hook_fault::{HookFault, HookKind};
use super::kinds::FaultKind;
use crate::ids::BrokerId;
use crate::sim::cluster::api::service::SimulatedService;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::checkers::Orphans;
use crate::sim::cluster::hooks::handlers::HookPlan;
use crate::sim::cluster::runtime::event::{Event, HostFailure};
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::cluster::workload::config::draw_bundle;
use crate::sim::rng::Span;
use std::time::Duration;

/// Applies faults to a cluster from outside, as a test would.
pub(in crate::sim) struct Injector<'a> {
    pub(super) cluster: &'a mut SimulatedCluster,
}

impl<'a> Injector<'a> {
    pub(in crate::sim) fn new(cluster: &'a mut SimulatedCluster) -> Self {
        Self { cluster }
    }

    /// Injects a fault, and schedules the next one.
    pub(in crate::sim) fn inject_fault(&mut self) {
        if let Some(fault) = self.cluster.faults.draw_next(&mut self.cluster.world) {
            self.apply_fault(fault.kind, &fault.broker, fault.duration);
        }
    }

    fn apply_fault(&mut self, kind: FaultKind, broker: &BrokerId, time: Duration) {
        match kind {
            FaultKind::Crash => {
                self.cluster.crash(broker);
                self.cluster
                    .world
                    .queue
                    .schedule(time, Event::Start(broker.clone()));
            }
            FaultKind::Death if self.cluster.running_brokers().nth(1).is_some() => {
                self.cluster.crash(broker);
                let min = Orphans::bound(&self.cluster.world.config);
                let back = self.cluster.world.rng.between(Span { min, max: min * 3 });
                self.cluster
                    .world
                    .queue
                    .schedule(back, Event::Start(broker.clone()));
            }
            FaultKind::Death => {}
            FaultKind::Pause => self.cluster.pause(broker, time),
            FaultKind::Replace => self.draw_replacement(broker, time),
            FaultKind::LostAppends => self.cluster.lose_appends(broker, time),
            FaultKind::SlowTail => self.cluster.slow_tail(broker, time),
            FaultKind::RepeatedTail => self.cluster.repeat_tail(broker, time),
            FaultKind::CutLog => self.cluster.cut_log(broker, time),
            FaultKind::LogOutage => {
                let running: Vec<BrokerId> = self.cluster.running_brokers().cloned().collect();
                running
                    .iter()
                    .for_each(|broker| self.cluster.cut_log(broker, time));
            }
            FaultKind::EngineOutage => self.stop_engine(time, broker),
            FaultKind::CutRegistry => self.cluster.cut_registry(broker, time),
            FaultKind::SlowRegistry => self.slow_registry(broker, time),
            FaultKind::EndedSession => self.cluster.end_session(broker),
            FaultKind::TwoLeaders => self.make_two_leaders(time),
            FaultKind::ClockJump => {
                let min = self.cluster.world.config.session_ttl / 2;
                let max = self.cluster.world.config.session_ttl * 10;
                let by = self.cluster.world.rng.between(Span { min, max });
                self.cluster.jump_clock(broker, by);
            }
            FaultKind::BadHooks => self.draw_hooks(broker),
            FaultKind::StuckHooks => self.hang_hooks_until_killed(broker, time),
            FaultKind::LateReports
            | FaultKind::StaleReports
            | FaultKind::LostReports
            | FaultKind::WrongReports => {
                self.cluster
                    .faults
                    .inject_report_fault(&self.cluster.world, broker, kind, time)
            }
            FaultKind::KilledHost => self.fail_host(HostFailure::Killed),
            FaultKind::PowerCut => self.cut_power(),
            FaultKind::FailedSync => self.fail_sync(),
            FaultKind::FullDisk => self.fill_disk(time),
            FaultKind::StorageOutage => self.cluster.cut_storage(time),
            FaultKind::FailingHooks => self.inject_hook_fault(HookFault::fails(), broker, time),
            FaultKind::PanickingHooks => self.inject_hook_fault(HookFault::panics(), broker, time),
            FaultKind::HangingHooks => self.inject_hook_fault(HookFault::hangs(), broker, time * 4),
            FaultKind::RetryingHooks => {
                self.inject_hook_fault(HookFault::retries(), broker, time * 4)
            }
            // A broker tolerates failures for one session TTL, so most of these must last longer.
            FaultKind::FailingHealthCheck => {
                SimulatedService::new(self.cluster).fail_health_check(broker, time * 2)
            }
            FaultKind::HangingHealthCheck => {
                SimulatedService::new(self.cluster).hang_health_check(broker, time * 2)
            }
            FaultKind::SlowHooks => {
                let min = self.cluster.world.config.hook_limit / 6;
                let max = self.cluster.world.config.hook_limit * 4;
                let takes = self.cluster.world.rng.between(Span { min, max });
                self.inject_hook_fault(HookFault::takes(takes), broker, time);
            }
        }
    }

    /// Cuts all running brokers off from the log and the registry for `time`. The broker `late`
    /// reconnects one session TTL after the others, so that its session can expire meanwhile.
    pub(in crate::sim) fn stop_engine(&mut self, time: Duration, late: &BrokerId) {
        let delay = self.cluster.world.config.session_ttl;
        for broker in Vec::from_iter(self.cluster.running_brokers().cloned()) {
            let time = if broker == *late { time + delay } else { time };
            self.cluster.cut_log(&broker, time);
            self.cluster.cut_registry(&broker, time);
        }
    }

    fn slow_registry(&mut self, broker: &BrokerId, time: Duration) {
        let world = &mut self.cluster.world;
        if let Some(id) = world.running(broker) {
            let until = world.now().after(time);
            // A call in flight may be late until the end of an earlier fault.
            let link = &mut world.node_mut(id).link;
            link.registry_slow = link.registry_slow.max(until);
        }
    }

    /// Injects `fault` with a random scope: one kind of hook or all, and `broker`, a random
    /// bundle's keys or both. It lasts for `time` in three of four cases, and is otherwise
    /// permanent.
    fn inject_hook_fault(&mut self, mut fault: HookFault, broker: &BrokerId, time: Duration) {
        let cluster = &mut *self.cluster;
        fault = match cluster.world.rng.below(8) {
            0..3 => fault.in_hook(HookKind::Acquire),
            3 => fault.in_hook(HookKind::Prepare),
            4 => fault.in_hook(HookKind::Split),
            5 => fault.in_hook(HookKind::Release),
            _ => fault,
        };
        fault = match (
            cluster.world.rng.below(4),
            draw_bundle(&mut cluster.world.rng, &cluster.world.history.table),
        ) {
            (0, Some((bundle, _))) => fault.for_keys_of(bundle),
            (1, Some((bundle, _))) => fault.for_keys_of(bundle).on_broker(broker.clone()),
            _ => fault.on_broker(broker.clone()),
        };
        if cluster.world.rng.per_mille(750) {
            fault = fault.lasting(time);
        }
        cluster.break_hooks(fault);
    }

    /// Pauses a broker for `time`, and starts a second process with its name. The older process is
    /// killed up to three seconds after it resumes. Until then, the two can end each other's
    /// sessions.
    fn draw_replacement(&mut self, broker: &BrokerId, time: Duration) {
        let cluster = &mut *self.cluster;
        if let Some(zombie) = cluster.world.running(broker) {
            cluster.replace(broker, time);
            let noticed = time + cluster.world.rng.between(Span::millis(0, 3_000));
            cluster.world.queue.schedule(noticed, Event::Kill(zombie));
        }
    }

    /// Ends the leader's session, and for `time` cuts it off from the registry and delays its reads
    /// of the log. It keeps writing as the leader while another broker is elected.
    fn make_two_leaders(&mut self, time: Duration) {
        let cluster = &mut *self.cluster;
        let leader = cluster.members().leader_holder();
        if let Some((_, leader)) = leader {
            cluster.cut_registry(&leader.broker, time);
            cluster.slow_tail(&leader.broker, time);
            cluster.end_session(&leader.broker);
        }
    }

    /// Makes the hooks of a broker's process hang, and schedules a kill and restart of the process
    /// after the hook timeout plus `time`.
    fn hang_hooks_until_killed(&mut self, broker: &BrokerId, time: Duration) {
        let world = &mut self.cluster.world;
        if let Some(id) = world.running(broker) {
            world.node_mut(id).link.hooks_stuck = true;
            let noticed = world.config.hook_limit + time;
            world.queue.schedule(noticed, Event::Kill(id));
            world.queue.schedule(noticed, Event::Start(broker.clone()));
        }
    }

    /// Gives a broker's hooks a random duration and failure rate, which may also be the normal
    /// ones.
    fn draw_hooks(&mut self, broker: &BrokerId) {
        let cluster = &mut *self.cluster;
        let takes = match cluster.world.rng.below(8) {
            0 => Span {
                min: cluster.world.config.hook_limit / 2,
                max: cluster.world.config.hook_limit * 2,
            },
            1..4 => Span {
                min: Duration::from_millis(1),
                max: cluster.world.config.hook_limit / 6,
            },
            _ => cluster.world.delays.hook,
        };
        let failing_per_mille = match cluster.world.rng.below(3) {
            0 => 300,
            _ => 0,
        };
        let plan = HookPlan {
            takes,
            failing_per_mille,
        };
        cluster.set_hooks(broker, plan);
    }

    /// Stops injecting faults, and ends those of processes, connections, disk space, load reports
    /// and hook plans. Any [`HookFault`] stays in effect.
    pub(in crate::sim) fn end_cluster_faults(&mut self) {
        let cluster = &mut *self.cluster;
        cluster.faults.stop_injecting();
        cluster.faults.end_permanent();
        cluster.places_at_startup = false;
        for id in cluster.world.node_ids() {
            let link = std::mem::take(&mut cluster.world.node_mut(id).link);
            if link.tail_cut == NEVER {
                cluster.world.schedule_read(id);
            }
            if link.hooks_stuck {
                cluster.end_node(id, "is killed");
                let broker = cluster.world.node(id).broker.clone();
                cluster.add_broker(&broker);
                continue;
            }
            if cluster.world.node(id).state == ProcessState::Paused {
                cluster.resume(id);
            }
        }
        cluster.world.free_disk_space();
        cluster.faults.reset_reports_and_hook_plans();
        cluster.checkers.disturb(cluster.now());
    }
}
