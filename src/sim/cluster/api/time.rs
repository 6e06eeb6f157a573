//! Methods that advance virtual time and process events.

use super::failure::Failure;
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::sim::cluster::checkers::Violation;
use crate::sim::cluster::state::SimulatedCluster;
use std::time::Duration;

/// The maximum number of events at one instant. More indicate a livelock.
const EVENTS_AT_ONCE_MAX: u64 = 1_000_000;

impl SimulatedCluster {
    /// Returns the simulation's true virtual time. Each broker's clock differs from it by an offset
    /// and a drift.
    #[must_use]
    pub fn now(&self) -> Tick {
        self.world.now()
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
    /// [`Failure`] as soon as an invariant is violated, and from every later call.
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
        let mut moment = self.now();
        let mut at_once = 0;
        loop {
            self.process_hook_results();
            self.world.schedule_woken_applications();
            self.run_result()?;
            if done(self) {
                return Ok(true);
            }
            let Some(event) = self.world.queue.next(until) else {
                self.world.queue.advance_to(until);
                return Ok(false);
            };
            if moment != self.now() {
                moment = self.now();
                at_once = 0;
            }
            at_once += 1;
            if at_once > EVENTS_AT_ONCE_MAX {
                self.checkers
                    .record_violation(Err(Violation::TimeStandsStill { events: at_once }));
            }
            self.event_count += 1;
            self.process(event);
        }
    }

    pub(in crate::sim) fn run_result(&self) -> Result<(), Box<Failure>> {
        match self.checkers.violation() {
            None => Ok(()),
            Some(violation) => Err(Box::new(self.failure(violation.clone()))),
        }
    }

    pub(in crate::sim) fn failure(&self, violation: Violation) -> Failure {
        Failure {
            seed: self.world.seed,
            step: self.event_count,
            at: self.now(),
            violation,
            repeat: self.repeat.clone(),
            trace: self.world.trace.lines().map(str::to_owned).collect(),
        }
    }

    /// Advances time until every running broker accepts commands and knows all others. Returns
    /// `false` if the timeout `limit` elapses first.
    ///
    /// # Errors
    ///
    /// [`Failure`] as soon as an invariant is violated, and from every later call.
    pub fn advance_until_ready(&mut self, limit: Duration) -> Result<bool, Box<Failure>> {
        self.advance_until(limit, |cluster| {
            let count = cluster.running_brokers().count();
            let knows_all = |broker: &BrokerId| {
                let members = cluster
                    .protocol(broker)
                    .and_then(|protocol| protocol.members());
                members.is_some_and(|members| members.sessions().len() >= count)
            };
            let mut brokers = cluster.running_brokers();
            brokers.all(|broker| cluster.is_ready(broker) && knows_all(broker))
        })
    }

    pub(in crate::sim) fn advance_observed(
        &mut self,
        time: Duration,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<(), Box<Failure>> {
        self.advance_until(time, |cluster| {
            observe(cluster);
            false
        })?;
        Ok(())
    }
}
