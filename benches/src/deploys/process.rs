//! The true work of one pod, and what its meter sees of it.

use super::rng::Rng;
use super::scene::{Machine, Scene};
use deedbook::ids::{BundleId, Fence};
use deedbook::internal::SimulatedMeter;
use deedbook::planner::LoadReport;
use deedbook::protocol::Protocol;
use std::collections::BTreeMap;
use std::time::Duration;

const MESSAGE_BYTES: usize = 100;

/// The share of a message's CPU time that is spent in its handler, where `balance_by_cpu` sees it.
const HANDLER_SHARE: f64 = 0.7;

pub(super) struct Process<'a> {
    scene: &'a Scene,
    pub(super) machine: Machine,
    pub(super) meter: SimulatedMeter,
    rng: Rng,
    /// Each open bundle by its index in the scene, with the messages up to which it has been served.
    open: BTreeMap<usize, (BundleId, usize)>,
    /// The times of the first measurement and of the last one.
    measured: Option<(f64, f64)>,
    /// The CPU time of messages and hooks since the last measurement, at the usual speed.
    work: f64,
    cpu_time: f64,
}

impl<'a> Process<'a> {
    pub(super) fn new(scene: &'a Scene, machine: Machine, meter: SimulatedMeter, rng: Rng) -> Self {
        Self {
            scene,
            machine,
            meter,
            rng,
            open: BTreeMap::new(),
            measured: None,
            work: 0.0,
            cpu_time: 0.0,
        }
    }

    pub(super) fn bundles(&self) -> Vec<usize> {
        self.open.keys().copied().collect()
    }

    pub(super) fn acquire(&mut self, now: f64, index: usize, bundle: BundleId, fence: Fence) {
        self.meter.open(bundle.clone(), fence);
        let served = self.scene.messages_until(index, now) as usize;
        self.open.insert(index, (bundle, served));
        self.work += self.scene.acquire;
    }

    pub(super) fn release(&mut self, now: f64, index: usize) {
        self.serve(now, index);
        if let Some((bundle, _)) = self.open.remove(&index) {
            self.meter.close(&bundle);
        }
    }

    /// Returns the meter's report, and the time until the next measurement.
    pub(super) fn measure(
        &mut self,
        now: f64,
        protocol: &Protocol,
    ) -> (Option<LoadReport>, Duration) {
        for index in self.bundles() {
            self.serve(now, index);
        }
        let (first, last) = self.measured.unwrap_or((now, now));
        self.measured = Some((first, now));
        let startup = |time| self.scene.startup_until(time - first);
        let work = std::mem::take(&mut self.work) + startup(now) - startup(last);
        let used = work * self.machine.slowness + self.machine.background * (now - last);
        self.cpu_time += used * (1.0 + self.scene.noise * self.rng.normal());
        let cpu_time = Duration::from_secs_f64(self.cpu_time);
        self.meter.measure(protocol, cpu_time, self.machine.size)
    }

    /// Handles the messages that a bundle has received since the last call.
    fn serve(&mut self, now: f64, index: usize) {
        if let Some((bundle, served)) = self.open.get_mut(&index) {
            let messages = (self.scene.messages_until(index, now) as usize).saturating_sub(*served);
            *served += messages;
            let work = messages as f64 * self.scene.costs[index];
            self.work += work;
            let in_handlers = Duration::from_secs_f64(HANDLER_SHARE * work * self.machine.slowness);
            self.meter
                .record(bundle, messages, MESSAGE_BYTES * messages, in_handlers);
        }
    }
}
