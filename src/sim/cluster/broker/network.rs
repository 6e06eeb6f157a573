//! How long messages take, and which are lost.

use crate::clock::Tick;
use crate::sim::cluster::faults::broken_hooks::NEVER;
use crate::sim::rng::{Rng, Span};
use std::time::Duration;

/// The latency of messages and hooks without faults.
#[derive(Clone, Debug)]
pub struct Delays {
    /// The delay of an append on its way to the log, and of its answer on the way back. Default: 1
    /// to 10 ms.
    pub log: Span,
    /// The delay from the append of an entry to its arrival at a reader. Default: 1 to 20 ms.
    pub tail: Span,
    /// The delay of a request to the registry, and of its answer. Default: 1 to 20 ms.
    pub registry: Span,
    /// The time that a hook takes to complete. Default: 1 to 200 ms.
    pub hook: Span,
    /// The timeout after which a request is considered lost. Default: 2 s.
    #[doc(alias = "timeout")]
    pub time_out: Duration,
}

impl Default for Delays {
    fn default() -> Self {
        Self {
            log: Span::millis(1, 10),
            tail: Span::millis(1, 20),
            registry: Span::millis(1, 20),
            hook: Span::millis(1, 200),
            time_out: Duration::from_secs(2),
        }
    }
}

/// The servers of the log and the registry. They process appends one at a time, so requests queue
/// under load.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::sim) struct Engine {
    /// The time to write one entry. Each change in the entry adds a hundredth of this time.
    pub(in crate::sim) per_entry: Duration,
    busy_until: Tick,
}

impl Engine {
    /// Returns how long a request sent at `now` waits behind the queued appends.
    pub(in crate::sim) fn backlog(&self, now: Tick) -> Duration {
        self.busy_until.since(now)
    }

    /// Queues an entry with this number of changes, and returns the time until it is written.
    pub(in crate::sim) fn enqueue(&mut self, now: Tick, changes: usize) -> Duration {
        let work = self.per_entry.mul_f64(1.0 + changes as f64 / 100.0);
        self.busy_until = self.busy_until.max(now).after(work);
        self.backlog(now)
    }
}

/// Whether the log refuses appends whose session or epoch has ended. The table must be correct
/// either way, because not every engine checks them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Guards {
    /// The log refuses an append whose session or epoch has ended.
    #[default]
    Checked,
    /// The log accepts an append even if its session or epoch has ended.
    Ignored,
}

/// The simulated network's outcome for a request to the log or the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum Delivery {
    /// The request arrives and is answered.
    Answered,
    /// The request arrives, and its answer is lost.
    AnswerLost,
    /// The request arrives, and the log refuses it.
    Refused,
    /// The request does not arrive.
    Lost,
}

/// The faults of one process's connections, health check and hooks. Each `Tick` field is the
/// simulation time at which that fault ends.
#[derive(Clone, Debug, Default)]
pub(in crate::sim) struct Link {
    /// The time until which the process gets no answers from the registry.
    pub(in crate::sim) registry_cut: Tick,
    /// The time until which the registry answers the process late.
    pub(in crate::sim) registry_slow: Tick,
    /// The time until which appends are lost or refused, or their answers lost, at random.
    pub(in crate::sim) appends_lost: Tick,
    /// The time until which none of the process's appends reaches the log.
    pub(in crate::sim) appends_cut: Tick,
    /// The time until which the log refuses all of the process's appends.
    pub(in crate::sim) appends_refused: Tick,
    /// The time until which the process cannot read the log.
    pub(in crate::sim) tail_cut: Tick,
    /// The time until which log entries reach the process late.
    pub(in crate::sim) tail_slow: Tick,
    /// The time until which log entries may reach the process more than once.
    pub(in crate::sim) tail_repeats: Tick,
    /// The time until which the application's health check returns an error.
    pub(in crate::sim) check_fails: Tick,
    /// The time until which the application's health check hangs.
    pub(in crate::sim) check_hangs: Tick,
    /// Whether new hooks of the process never complete. This fault lasts until the process exits.
    pub(in crate::sim) hooks_stuck: bool,
}

impl Link {
    pub(in crate::sim) fn is_healthy(&self, now: Tick) -> bool {
        let appends = self
            .appends_lost
            .max(self.appends_cut)
            .max(self.appends_refused);
        let tail = self.tail_slow.max(self.tail_cut);
        let registry = self.registry_cut.max(self.registry_slow);
        !self.hooks_stuck && registry.max(appends).max(tail) <= now
    }

    pub(in crate::sim) fn passes_health_check(&self, now: Tick) -> bool {
        self.check_fails.max(self.check_hangs) <= now
    }

    /// Returns a copy of this link whose current faults never end. A slow or lossy connection fails
    /// completely, because no bound on recovery holds for one that works intermittently.
    pub(in crate::sim) fn made_permanent(&self, now: Tick) -> Self {
        let permanent = |until: Tick| if now < until { NEVER } else { Tick::ZERO };
        Self {
            registry_cut: permanent(self.registry_cut.max(self.registry_slow)),
            appends_cut: permanent(self.appends_cut.max(self.appends_lost)),
            tail_cut: permanent(self.tail_cut.max(self.tail_slow)),
            check_fails: permanent(self.check_fails),
            check_hangs: permanent(self.check_hangs),
            ..Self::default()
        }
    }

    /// Lists what has failed completely for the process, such as `registry, reads`, as text for the
    /// trace.
    pub(in crate::sim) fn missing(&self, now: Tick) -> String {
        let parts = [
            ("registry", self.registry_cut),
            ("appends", self.appends_cut.max(self.appends_refused)),
            ("reads", self.tail_cut),
            ("health", self.check_fails.max(self.check_hangs)),
        ];
        let missing = parts.iter().filter(|(_, until)| now < *until);
        missing
            .map(|(name, _)| *name)
            .collect::<Vec<_>>()
            .join(", ")
    }

    pub(in crate::sim) fn append(&self, now: Tick, rng: &mut Rng) -> Delivery {
        if now < self.appends_cut {
            return Delivery::Lost;
        }
        if now < self.appends_refused {
            return Delivery::Refused;
        }
        if now >= self.appends_lost {
            return Delivery::Answered;
        }
        match rng.below(5) {
            0 => Delivery::Answered,
            1 => Delivery::AnswerLost,
            2 => Delivery::Refused,
            _ => Delivery::Lost,
        }
    }

    /// Draws the outcome of a request to the registry. During a partition no request is answered,
    /// but one in eight still arrives.
    pub(in crate::sim) fn registry(&self, now: Tick, rng: &mut Rng) -> Delivery {
        if now >= self.registry_cut {
            return Delivery::Answered;
        }
        match rng.below(8) {
            0 => Delivery::AnswerLost,
            _ => Delivery::Lost,
        }
    }
}
