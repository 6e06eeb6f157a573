//! Faults of the log's disk, and the restart after them.

use super::injection::Injector;
use crate::ids::Position;
use crate::log::{MemberLog, Payload, TailItem};
use crate::registry::LogRegistry;
use crate::sim::cluster::checkers::Violation;
use crate::sim::cluster::runtime::event::{Event, HostFailure};
use crate::sim::rng::Span;
use crate::table::{Feed, FeedItem, Table};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of disk operations between the injection of a power cut and the halt of the
/// disk.
const OPERATIONS_MAX: u64 = 12;

impl Injector<'_> {
    /// Simulates a power cut: halts the disk after a few more operations, and fails the whole host
    /// within one session TTL.
    pub(in crate::sim) fn cut_power(&mut self) {
        let operations = 1 + self.cluster.world.rng.below(OPERATIONS_MAX);
        if let Some(disk) = &mut self.cluster.world.disk {
            let last = disk.storage.operation_count() + operations;
            disk.storage.halt_at(last);
            self.fail_host_soon(HostFailure::PowerCut);
        }
    }

    /// Makes the next sync fail. The process is killed and started again a little later.
    pub(in crate::sim) fn fail_sync(&mut self) {
        let drops = self.cluster.world.rng.per_mille(500);
        if let Some(disk) = &mut self.cluster.world.disk {
            disk.storage.drop_pages_of_failed_syncs(drops);
            disk.storage.fail_next_sync();
            self.fail_host_soon(HostFailure::Killed);
        }
    }

    /// Fills the disk for a while: no file can grow.
    pub(in crate::sim) fn fill_disk(&mut self, time: Duration) {
        let cluster = &mut *self.cluster;
        let until = cluster.now().after(time);
        if let Some(disk) = &mut cluster.world.disk {
            disk.storage.set_capacity(Some(0));
            disk.faulty_until = disk.faulty_until.max(until);
            cluster.world.queue.schedule(time, Event::FreeDiskSpace);
        }
    }

    fn fail_host_soon(&mut self, failure: HostFailure) {
        let after = self.draw_within_session();
        let until = self.cluster.now().after(after);
        if let Some(disk) = &mut self.cluster.world.disk {
            disk.faulty_until = disk.faulty_until.max(until);
        }
        self.cluster
            .world
            .queue
            .schedule(after, Event::HostFails(failure));
    }

    /// A random duration of at most the session TTL.
    fn draw_within_session(&mut self) -> Duration {
        self.cluster.world.rng.between(Span {
            min: Duration::ZERO,
            max: self.cluster.world.config.session_ttl,
        })
    }

    /// Fails the host that runs the log and all brokers. Reopens the log at once, and restarts each
    /// broker at a random time within one session TTL. Does nothing if the log is not on a
    /// simulated disk.
    pub(in crate::sim) fn fail_host(&mut self, failure: HostFailure) {
        if self.cluster.world.disk.is_none() {
            return;
        }
        for id in self.cluster.world.node_ids() {
            self.cluster.end_node(id, "goes down with its host");
        }
        let Some(disk) = &mut self.cluster.world.disk else {
            return;
        };
        let rng = &mut self.cluster.world.rng;
        disk.storage = match failure {
            HostFailure::Killed => disk.storage.restart(),
            HostFailure::PowerCut => disk.storage.crash(|_| rng.per_mille(500)),
        };
        let result = self.reopen_log();
        self.cluster.checkers.record_violation(result);
        for broker in self
            .cluster
            .world
            .brokers
            .keys()
            .cloned()
            .collect::<Vec<_>>()
        {
            let after = self.draw_within_session();
            self.cluster
                .world
                .queue
                .schedule(after, Event::Start(broker));
        }
    }

    /// Reopens the log after a host failure, with a new registry. Checks that the log has lost no
    /// entry that was read before, and that replaying it gives the expected table.
    fn reopen_log(&mut self) -> Result<(), Violation> {
        let cluster = &mut *self.cluster;
        let Some(disk) = &mut cluster.world.disk else {
            return Ok(());
        };
        disk.open()?;
        let end = disk.end();
        let known = cluster.world.history.table.next();
        if end < known {
            return Err(Violation::Forgotten { known, end });
        }
        cluster.world.history.reopen_log(&*cluster.world.log)?;
        let clock = disk.clock.clone();
        let registry = LogRegistry::new(
            cluster.world.log.clone(),
            clock,
            cluster.world.config.session_ttl,
        );
        cluster.world.registry = Arc::new(registry);
        cluster.process_new_entries();
        let whole = replay_log(cluster.world.log.clone())?;
        cluster.world.history.fold.check_snapshot(&whole)
    }
}

/// Builds the table as a new reader would, from the log's snapshot, if one is needed, and its
/// entries.
fn replay_log(log: Arc<dyn MemberLog>) -> Result<Table, Violation> {
    let mut feed = Feed::new(log, Position::ZERO.next());
    let mut table = Table::default();
    while let Some(item) = feed.poll()? {
        match item {
            FeedItem::Jump(newer) => table = *newer,
            FeedItem::Tail(TailItem::Payload { position, payload }) => match payload {
                Payload::Entry(entry) => _ = table.apply(position, &entry)?,
                Payload::Member(_) => table.skip(position),
            },
            FeedItem::Tail(TailItem::CaughtUp { .. }) => break,
        }
    }
    Ok(table)
}
