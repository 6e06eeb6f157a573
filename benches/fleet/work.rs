//! Spends real CPU time on the messages of a trace, so that the broker has something to measure.

use rustix::time::{ClockId, clock_gettime};
use std::sync::mpsc::{self, Sender};
use std::time::Duration;

const STARTUP_COST: Duration = Duration::from_millis(300);
const BASE_COST_PER_SECOND: Duration = Duration::from_millis(15);
const MESSAGE_COST: Duration = Duration::from_micros(10);

/// The CPU quota of a broker, in cores. With 10,000 messages a second, it uses a little over half.
pub(crate) const CORES: f64 = 0.2;

/// A thread that does the work.
pub(crate) struct Worker(Sender<Duration>);

impl Worker {
    pub(crate) fn start() -> Self {
        let (sender, costs) = mpsc::channel();
        std::thread::spawn(move || {
            spend(STARTUP_COST);
            costs.into_iter().for_each(spend);
        });
        Self(sender)
    }

    /// Handles the messages of one second.
    pub(crate) fn handle(&self, messages: usize) {
        let cost = BASE_COST_PER_SECOND + MESSAGE_COST * messages as u32;
        self.0.send(cost).expect("the thread ends with its sender");
    }
}

fn spend(cost: Duration) {
    let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    let end = used() + cost;
    while used() < end {}
}
