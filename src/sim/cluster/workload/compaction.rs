//! Compaction by the leader. The real compactor runs one step at a time, with other events in
//! between.

use crate::compactor::{Attempt, Config, End, Error, Progress, Report};
use crate::ids::Position;
use crate::log::{EventLog, ReadError, SnapshotError};
use crate::sim::cluster::broker::node::{Node, ProcessState};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::Violation;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::rng::Span;
use crate::snapshot;
use crate::table::{Feed, FeedItem};
use std::sync::Arc;
use std::time::Duration;

/// How long one step takes.
const STEP: Span = Span::millis(1, 200);

/// The items per step. The number is small, so that a compaction spans many events.
const STEP_ITEMS: usize = 16;

impl SimulatedCluster {
    /// Compacts the log on behalf of the leader, without advancing time. Returns `None` if there is
    /// no leader.
    ///
    /// # Errors
    ///
    /// [`Error`] if the compaction fails.
    pub fn compact_now(&mut self) -> Option<Result<Report, Error>> {
        let attempt = self.begin_attempt(self.leader()?)?;
        let result = attempt.run();
        self.check_horizon();
        Some(result)
    }

    /// The first process that believes it is the leader.
    fn leader(&self) -> Option<NodeId> {
        let mut nodes = self.nodes.iter();
        let leads =
            |node: &Node| node.state == ProcessState::Running && node.protocol.epoch().is_some();
        nodes.position(leads).map(NodeId)
    }

    fn begin_attempt(&self, id: NodeId) -> Option<Attempt> {
        let epoch = self.node(id).protocol.epoch()?;
        let config = Config {
            step_items: STEP_ITEMS,
            ..Config::default()
        };
        let log = self.node(id).log.clone();
        Some(Attempt::new(log, epoch, End::CaughtUp, config))
    }

    /// Begins a compaction by the leader, and schedules the next one.
    pub(in crate::sim) fn compact(&mut self) {
        let Some(every) = self.compactions else {
            return;
        };
        let interval = self.rng.between(every);
        self.queue.schedule(interval, Event::Compact);
        if let Some(id) = self.leader()
            && let Some(attempt) = self.begin_attempt(id)
        {
            self.trace_node(id, format_args!("begins to compact"));
            self.queue
                .schedule(Duration::ZERO, Event::CompactStep(id, Box::new(attempt)));
        }
    }

    /// Runs one step of a compaction. The compaction survives any pause of its process, but not its
    /// exit.
    pub(in crate::sim) fn compact_step(&mut self, id: NodeId, mut attempt: Box<Attempt>) {
        let delay = self.rng.between(STEP);
        match self.node(id).state {
            ProcessState::Ended => return,
            ProcessState::Paused => {
                return self.queue.schedule(delay, Event::CompactStep(id, attempt));
            }
            ProcessState::Running => {}
        }
        let result = attempt.step(Duration::ZERO);
        self.check_horizon();
        match result {
            Ok(Progress::Done(report)) => {
                let (from, to) = (report.horizon_before, report.horizon_after);
                self.trace_node(id, format_args!("has compacted from {from} to {to}"));
            }
            Ok(_) => self.queue.schedule(delay, Event::CompactStep(id, attempt)),
            // A newer leader compacted first, and this one was fenced off.
            Err(
                Error::Publish(SnapshotError::Stale { .. } | SnapshotError::Fenced)
                | Error::Write(snapshot::Error::Log(
                    SnapshotError::Stale { .. } | SnapshotError::Fenced,
                )),
            ) => self.trace_node(id, format_args!("is fenced off while compacting")),
            Err(error) if !self.disk_is_healthy() || self.is_outdated(id) => {
                self.trace_node(id, format_args!("fails to compact: {error}"))
            }
            Err(error) => self.record_violation(Err(error.into())),
        }
    }

    /// Checks that the horizon does not move back, that nothing above it is gone (I10), and that
    /// the snapshot is the fold of the entries below it (I1).
    fn check_horizon(&mut self) {
        if !self.disk_is_healthy() {
            return;
        }
        let result = self.horizon_result();
        self.record_violation(result);
    }

    fn horizon_result(&mut self) -> Result<(), Violation> {
        let source = self.log.snapshot()?;
        let horizon = source.map_or(Position::ZERO, |source| source.horizon());
        let first = match self.log.tail(Position::ZERO.next()) {
            Err(ReadError::Trimmed { horizon }) => horizon,
            Err(error) => return Err(error.into()),
            Ok(_) => Position::ZERO,
        };
        self.horizon.check(horizon, first)?;
        if !self.horizon.is_new(horizon) {
            return Ok(());
        }
        let log: Arc<dyn EventLog> = self.log.clone();
        match Feed::new(log, Position::ZERO.next()).poll()? {
            Some(FeedItem::Jump(table)) => self.history.fold.check_snapshot(&table),
            _ => Ok(()),
        }
    }
}
