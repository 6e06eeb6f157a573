//! Deploys and crash loops, as series of events.

use super::{Error, Event, EventKind, Scenario};
use crate::ids::BrokerId;
use serde::Deserialize;
use std::num::{NonZeroU8, NonZeroU32, NonZeroUsize};
use std::time::Duration;

/// A rolling update that replaces each broker by one with a new name, as a Kubernetes Deployment
/// does. In each step, new brokers start before as many old ones hand over and leave.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Deploy {
    /// The round before which the deploy starts its first new brokers, counted from 1.
    pub round: NonZeroU32,
    /// How many brokers each step of the deploy replaces. Default: 1.
    #[serde(default = "one_broker")]
    pub surge: NonZeroUsize,
    /// The number of rounds from one step of the deploy to the next. Default: 1.
    #[serde(default = "one_round")]
    pub every: NonZeroU32,
    /// For how many rounds a new broker runs before its predecessor leaves. Default: 0.
    #[serde(default)]
    pub overlap: u32,
}

/// A broker that crashes and restarts several times.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CrashLoop {
    /// The broker that crashes repeatedly.
    pub broker: BrokerId,
    /// The round before which the broker first crashes, from 1.
    pub round: NonZeroU32,
    /// How many times the broker crashes, from 1 to 255. After the last restart it stays up.
    pub crashes: NonZeroU8,
    /// For how many rounds the broker runs between two crashes. Default: 1.
    #[serde(default = "one_round")]
    pub up: NonZeroU32,
    /// For how many rounds the broker stays down after a crash. Default: 1.
    #[serde(default = "one_round")]
    pub down: NonZeroU32,
}

const fn one_broker() -> NonZeroUsize {
    NonZeroUsize::MIN
}

const fn one_round() -> NonZeroU32 {
    NonZeroU32::MIN
}

impl Scenario {
    /// Adds the events of a deploy that replaces the scenario's initial brokers. A successor has
    /// the machine and labels of its predecessor, and `new-` before its name. The successors are
    /// added to [`load`](Self::load), so do not replace that field afterwards.
    ///
    /// # Errors
    ///
    /// [`Error::NoSuccessor`] if a successor's name is taken or too long.
    pub fn add_deploy(&mut self, deploy: &Deploy) -> Result<(), Error> {
        let old: Vec<BrokerId> = self.owners.keys().cloned().collect();
        let mut round = deploy.round.get();
        for step in old.chunks(deploy.surge.get()) {
            for broker in step {
                let name = BrokerId::new(format!("new-{broker}")).ok();
                let name = name.filter(|name| !self.load.has(name));
                let successor = name.ok_or_else(|| Error::NoSuccessor {
                    broker: broker.clone(),
                })?;
                self.load.add_copy(broker, &successor);
                self.add_event(round, EventKind::Return(successor));
            }
            for broker in step {
                let round = round.saturating_add(deploy.overlap);
                self.add_event(round, EventKind::Drain(broker.clone()));
            }
            round = round.saturating_add(deploy.every.get());
        }
        Ok(())
    }

    /// Adds the events that crash and restart a broker as `crash_loop` describes.
    pub fn add_crash_loop(&mut self, crash_loop: &CrashLoop) {
        let mut round = crash_loop.round.get();
        for _ in 0..crash_loop.crashes.get() {
            self.add_event(round, EventKind::Lose(crash_loop.broker.clone()));
            round = round.saturating_add(crash_loop.down.get());
            self.add_event(round, EventKind::Return(crash_loop.broker.clone()));
            round = round.saturating_add(crash_loop.up.get());
        }
    }

    /// Sets the [`roll_out_pause`](crate::balance::Schedule::roll_out_pause): how long balancing
    /// pauses after a broker has left. Default: 60 s, and none in reference mode. Replacing
    /// [`load`](Self::load) afterwards discards this setting.
    #[doc(alias = "set_rollout_pause")]
    pub const fn set_roll_out_pause(&mut self, pause: Duration) {
        self.load.roll_out_pause = Some(pause);
    }

    fn add_event(&mut self, round: u32, what: EventKind) {
        self.events.push(Event { round, what });
    }
}
