//! A broker that has skipped reading the load reports catches up before it hands its bundles over.

use super::Machine;
use crate::planner::ClusterLoad;
use crate::protocol::io::timers::Timer;
use crate::protocol::session::leaving::LoadState;
use std::time::Duration;

/// The maximum time that handovers wait for a load store that does not answer.
pub(super) const LOAD_WAIT_MAX: Duration = Duration::from_millis(500);

impl Machine {
    /// Returns whether this broker's handovers are delayed until the driver has read new load
    /// reports.
    pub(crate) fn awaits_load(&self) -> bool {
        self.view.leaving.load == LoadState::Awaited
    }

    pub(super) fn on_load(&mut self, load: &ClusterLoad) {
        self.destinations.observe(self.view.now, load);
        self.end_load_wait();
        self.view.leaving.load = LoadState::Current;
    }

    pub(super) fn on_load_skipped(&mut self) {
        if !self.awaits_load() {
            self.view.leaving.load = LoadState::Outdated;
        }
    }

    /// Delays this broker's handovers until new load reports arrive, for at most `timeout`. Does
    /// nothing if the last load reports are current.
    pub(super) fn await_load(&mut self, timeout: Duration) {
        if self.view.leaving.load != LoadState::Current {
            self.view.leaving.load = LoadState::Awaited;
            self.output.set(self.view.now.after(timeout), Timer::Load);
        }
    }

    pub(super) fn end_load_wait(&mut self) {
        if self.awaits_load() {
            self.view.leaving.load = LoadState::Current;
            self.touch_own();
        }
    }
}
