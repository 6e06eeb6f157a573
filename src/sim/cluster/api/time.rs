//! Methods that advance virtual time and process events.

use super::failure::Failure;
use crate::clock::Tick;
use crate::sim::cluster::checkers::Violation;
use crate::sim::cluster::state::SimulatedCluster;
use std::time::Duration;

/// The maximum number of events at one instant. More indicate a livelock.
const EVENTS_AT_ONCE_MAX: u64 = 1_000_000;

impl SimulatedCluster {
    /// The true time, which no broker's clock shows exactly.
    #[must_use]
    pub fn now(&self) -> Tick {
        self.queue.now()
    }

    /// Advances time, and processes every event that becomes due.
    ///
    /// # Errors
    ///
    /// [`Failure`] as soon as an invariant is violated, and from every later call.
    pub fn advance(&mut self, time: Duration) -> Result<(), Box<Failure>> {
        let until = self.now().after(time);
        self.run(until, |_| false).map(|_| ())
    }

    /// Advances time until `done` returns `true`. Returns `false` if the timeout `limit` elapses
    /// first.
    ///
    /// # Errors
    ///
    /// As [`SimulatedCluster::advance`].
    pub fn advance_until(
        &mut self,
        limit: Duration,
        done: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Box<Failure>> {
        let until = self.now().after(limit);
        self.run(until, done)
    }

    fn run(
        &mut self,
        until: Tick,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Box<Failure>> {
        let (mut moment, mut at_once) = (self.now(), 0);
        loop {
            self.process_hook_results();
            self.schedule_woken_applications();
            self.run_result()?;
            if done(self) {
                return Ok(true);
            }
            let Some(event) = self.queue.next(until) else {
                self.queue.advance_to(until);
                return Ok(false);
            };
            if moment != self.now() {
                (moment, at_once) = (self.now(), 0);
            }
            at_once += 1;
            if at_once > EVENTS_AT_ONCE_MAX {
                self.record_violation(Err(Violation::TimeStandsStill { events: at_once }));
            }
            self.event_count += 1;
            self.process(event);
        }
    }

    pub(in crate::sim) fn run_result(&self) -> Result<(), Box<Failure>> {
        match &self.violation {
            None => Ok(()),
            Some(violation) => Err(Box::new(self.failure(violation.clone()))),
        }
    }

    pub(in crate::sim) fn failure(&self, violation: Violation) -> Failure {
        Failure {
            seed: self.seed,
            step: self.event_count,
            at: self.now(),
            violation,
            repeat: self.repeat.clone(),
            trace: self.trace.lines().map(str::to_owned).collect(),
        }
    }

    /// Keeps the first violation.
    pub(in crate::sim) fn record_violation(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.violation.get_or_insert(violation);
        }
    }
}
