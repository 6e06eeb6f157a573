//! Compaction by the leader. The real compactor runs one step at a time, with other events in
//! between.

use crate::compactor::{Attempt, Config, End, Error, Progress};
use crate::log::SnapshotError;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::Checkers;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::world::World;
use crate::sim::rng::Span;
use crate::snapshot;
use std::time::Duration;

/// The range of virtual time between two steps of a compaction.
const STEP: Span = Span::millis(1, 200);

/// How many entries one step of a compaction reads, or how many rows it writes. The number is
/// small, so that a compaction spans many events.
const STEP_ITEMS: usize = 16;

/// The schedule of compactions.
#[derive(Debug)]
pub(in crate::sim) struct Compaction {
    /// The range of the interval between compactions, or `None` if the leader never compacts.
    every: Option<Span>,
}

impl Compaction {
    pub(in crate::sim) fn new(every: Option<Span>) -> Self {
        Self { every }
    }

    /// Begins a compaction by the leader, and schedules the next one.
    pub(in crate::sim) fn compact(&mut self, world: &mut World) {
        let Some(every) = self.every else {
            return;
        };
        let interval = world.rng.between(every);
        world.queue.schedule(interval, Event::Compact);
        if let Some(id) = world.leader()
            && let Some(attempt) = begin_attempt(world, id)
        {
            world.trace_node(id, format_args!("begins to compact"));
            world
                .queue
                .schedule(Duration::ZERO, Event::CompactStep(id, Box::new(attempt)));
        }
    }
}

pub(in crate::sim) fn begin_attempt(world: &World, id: NodeId) -> Option<Attempt> {
    let epoch = world.node(id).protocol.epoch()?;
    let config = Config {
        step_items: STEP_ITEMS,
        ..Config::default()
    };
    let log = world.node(id).log.clone();
    Some(Attempt::new(log, epoch, End::CaughtUp, config))
}

/// Runs one step of a compaction. The compaction survives any pause of its process, but not its
/// exit.
pub(in crate::sim) fn compact_step(
    world: &mut World,
    checkers: &mut Checkers,
    id: NodeId,
    mut attempt: Box<Attempt>,
) {
    let delay = world.rng.between(STEP);
    match world.node(id).state {
        ProcessState::Ended => return,
        ProcessState::Paused => {
            return world.queue.schedule(delay, Event::CompactStep(id, attempt));
        }
        ProcessState::Running => {}
    }
    let result = attempt.step(Duration::ZERO);
    checkers.check_horizon(world);
    match result {
        Ok(Progress::Done(report)) => {
            let from = report.horizon_before;
            let to = report.horizon_after;
            world.trace_node(id, format_args!("has compacted from {from} to {to}"));
        }
        Ok(_) => world.queue.schedule(delay, Event::CompactStep(id, attempt)),
        // A newer leader compacted first, and this one was fenced off.
        Err(
            Error::Publish(SnapshotError::Stale { .. } | SnapshotError::Fenced)
            | Error::Write(snapshot::Error::Log(SnapshotError::Stale { .. } | SnapshotError::Fenced)),
        ) => world.trace_node(id, format_args!("is fenced off while compacting")),
        Err(error) if !world.disk_is_healthy() || world.is_outdated(id) => {
            world.trace_node(id, format_args!("fails to compact: {error}"))
        }
        Err(error) => checkers.record_violation(Err(error.into())),
    }
}
