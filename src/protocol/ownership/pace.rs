//! How many bundles of one owner may pause at once for planned moves.
//!
//! If all bundles stopped together, their hooks would queue for connections or disks while their
//! keys are unserved. The right number depends on the hooks, so it is measured. Moves are counted
//! in batches, and after each batch the limit is scaled by how far the pauses were from an
//! acceptable one. It grows while hooks are instant or run in parallel, and settles where they
//! start to queue.
//!
//! A batch ends only when all its moves have ended. If each quick move raised the limit, the
//! bundles with nothing to flush would raise it to the maximum before the first real flush had been
//! measured.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::protocol::io::touched::WaitList;
use std::time::Duration;

/// The initial and lowest limit on concurrent moves from one owner. Connection pools commonly have
/// ten connections.
pub(super) const MOVES_MIN: usize = 8;

/// The highest limit on concurrent moves from one owner. Beyond this, the brokers' own work would
/// lengthen the pauses, and moves would be no faster.
const MOVES_MAX: usize = 500;

/// The largest factor by which the limit on concurrent moves grows after one batch.
const GROWTH_MAX: f64 = 8.0;

/// The time that a move can always spend in hooks, including any queueing inside them, without
/// lowering the limit on concurrent moves. Twice the time that a move waits for the log is added to
/// this allowance.
const SHORT_PAUSE: Duration = Duration::from_millis(250);

/// The factor by which hooks can be slower than in the quickest batch without lowering the limit on
/// concurrent moves. It matters for hooks that take longer than [`SHORT_PAUSE`].
const SLOWDOWN_MAX: f64 = 1.5;

/// The cap on the estimated round-trip time of a move's later log entries, as a multiple of the
/// time measured for its first entry. A longer round trip is probably a brief stall of the log,
/// which delays only one of the move's entries.
const LOG_SLOWDOWN_MAX: u32 = 2;

/// Limits the concurrent moves that this broker starts. Each old owner has its own limit, so one
/// with slow hooks blocks no other.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    sources: IdMap<BrokerId, Source>,
    /// The old owners from which a move has ended in this step, so that another may start.
    freed: Vec<BrokerId>,
    /// The most recently measured time from appending a move's first entry to reading it back.
    latest_round_trip: Duration,
}

/// A permit for one move in flight, which counts against the limit of its source.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) source: BrokerId,
    number: usize,
    since: Tick,
    /// How long the move's first entry took to come back from the log.
    round_trip: Option<Duration>,
}

#[derive(Debug)]
struct Source {
    limit: usize,
    limit_min: usize,
    moving: usize,
    started: usize,
    /// When the last move ended, or the first one started.
    progress_at: Tick,
    batch: Batch,
    /// The [time in hooks](Batch::hook_time) of the quickest batch so far, in seconds.
    baseline: f64,
    waiting: WaitList,
}

/// A group of moves whose pauses are measured together, to adjust the limit on concurrent moves.
/// Its times are sums over the moves that have ended, in seconds.
#[derive(Debug, Default)]
struct Batch {
    /// The sequence number of the first move after this batch.
    end: usize,
    size: usize,
    ended: usize,
    in_log: f64,
    in_hooks: f64,
    in_hooks_squared: f64,
}

impl Pace {
    /// Returns whether the limit on concurrent moves from `source` allows another. If not, queues
    /// the bundle.
    pub(super) fn has_slot_for(&mut self, source: &BrokerId, bundle: &BundleId) -> bool {
        match self.sources.get_mut(source) {
            Some(source) if source.moving >= source.limit => {
                source.waiting.push(bundle);
                false
            }
            _ => true,
        }
    }

    /// For how long moves from this source have been in flight without one ending.
    pub(super) fn stalled_for(&self, now: Tick, source: &BrokerId) -> Duration {
        let source = self.sources.get(source);
        source.map_or(Duration::ZERO, |source| now.since(source.progress_at))
    }

    /// Takes a slot for a move from `broker`, even beyond the limit. If no moves from that broker
    /// are being tracked, `limit_min` gives its initial and lowest limit.
    pub(super) fn start(
        &mut self,
        now: Tick,
        broker: &BrokerId,
        limit_min: impl FnOnce() -> usize,
    ) -> Slot {
        let source = self
            .sources
            .entry(broker.clone())
            .or_insert_with(|| Source::new(now, limit_min()));
        let number = source.started;
        source.started += 1;
        source.moving += 1;
        Slot {
            source: broker.clone(),
            number,
            since: now,
            round_trip: None,
        }
    }

    /// Records the log's round-trip time when the first entry of a move is read back.
    pub(super) fn on_entry(&mut self, now: Tick, slot: &mut Slot) {
        if slot.round_trip.is_none() {
            self.latest_round_trip = now.since(slot.since);
            slot.round_trip = Some(self.latest_round_trip);
        }
    }

    /// Frees the slot of a finished move, and measures its pause. `entries` is the number of log
    /// entries that the move took.
    pub(super) fn end(&mut self, now: Tick, slot: Slot, entries: u32) {
        // Only a move's first entry can be timed, because the others also wait for hooks. If the log
        // was congested then, that time would explain the whole pause, and hooks would seem instant.
        // So the most recent measurement applies.
        let first = slot.round_trip.unwrap_or_default();
        let in_log_max = first + first * LOG_SLOWDOWN_MAX * (entries - 1);
        let in_log = in_log_max.min(self.latest_round_trip * entries);
        if let Some(source) = self.sources.get_mut(&slot.source) {
            source.end(now, &slot, in_log);
        }
        self.free(slot);
    }

    /// Ends a move whose bundle never paused, because another change came first. It is not measured,
    /// or the hooks would seem instant.
    pub(super) fn cancel(&mut self, now: Tick, slot: Slot) {
        if let Some(source) = self.sources.get_mut(&slot.source) {
            source.batch.size -= usize::from(slot.number < source.batch.end);
            source.free_slot(now);
        }
        self.free(slot);
    }

    fn free(&mut self, slot: Slot) {
        if self.freed.last() != Some(&slot.source) {
            self.freed.push(slot.source);
        }
    }

    /// Dequeues the next waiting bundle whose owner is below its limit on concurrent moves.
    #[inline]
    pub(crate) fn next_waiting(&mut self) -> Option<BundleId> {
        while let Some(broker) = self.freed.last() {
            if let Some(source) = self.sources.get_mut(broker)
                && source.moving < source.limit
            {
                if let Some(next) = source.waiting.pop() {
                    return Some(next);
                }
                // Hooks may take another time when bundles next move, so nothing is remembered.
                if source.moving == 0 {
                    self.sources.remove(broker);
                }
            }
            self.freed.pop();
        }
        None
    }
}

impl Source {
    fn new(now: Tick, limit: usize) -> Self {
        Self {
            limit,
            limit_min: limit,
            moving: 0,
            started: 0,
            progress_at: now,
            batch: Batch {
                end: limit,
                size: limit,
                ..Batch::default()
            },
            baseline: f64::INFINITY,
            waiting: WaitList::default(),
        }
    }

    fn end(&mut self, now: Tick, slot: &Slot, in_log: Duration) {
        if slot.number < self.batch.end {
            self.batch.add(now.since(slot.since), in_log);
        }
        self.free_slot(now);
    }

    fn free_slot(&mut self, now: Tick) {
        self.moving -= 1;
        self.progress_at = now;
        if self.batch.ended == self.batch.size {
            // The few moves of a mostly cancelled batch say little about the others.
            if self.batch.size * 2 >= self.limit {
                self.adjust_limit();
            }
            self.begin_batch();
        }
    }

    fn adjust_limit(&mut self) {
        let hook_time = self.batch.hook_time();
        self.baseline = self.baseline.min(hook_time);
        // Changes share entries, so a slow log calls for more moves at once, and not for fewer.
        let short = SHORT_PAUSE.as_secs_f64() + 2.0 * self.batch.log_time();
        let acceptable = short.max(self.baseline * SLOWDOWN_MAX);
        // If hooks queue, their time is proportional to the limit.
        let factor = GROWTH_MAX.min(acceptable / hook_time);
        let scaled = (self.limit as f64 * factor).round() as usize;
        self.limit = scaled.clamp(self.limit_min, MOVES_MAX);
    }

    /// Starts a new batch, which consists of the moves in flight and as many further ones as fill
    /// the limit.
    fn begin_batch(&mut self) {
        let free = self.limit.saturating_sub(self.moving);
        self.batch = Batch {
            end: self.started + free,
            size: self.moving + free,
            ..Batch::default()
        };
    }
}

impl Batch {
    /// Returns the mean seconds that a move of this batch has spent waiting for the log.
    fn log_time(&self) -> f64 {
        self.in_log / self.size as f64
    }

    /// Returns the mean seconds that a move has spent in hooks, weighted by that time, so that
    /// bundles with nothing to flush do not hide a queue.
    fn hook_time(&self) -> f64 {
        if self.in_hooks == 0.0 {
            return 0.0;
        }
        self.in_hooks_squared / self.in_hooks
    }

    fn add(&mut self, pause: Duration, in_log: Duration) {
        let in_hooks = pause.saturating_sub(in_log).as_secs_f64();
        self.ended += 1;
        self.in_log += in_log.as_secs_f64();
        self.in_hooks += in_hooks;
        self.in_hooks_squared += in_hooks * in_hooks;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the limit on concurrent moves after a batch of moves that take 900 ms each. Their
    /// first log entries arrive after `round_trip` ms. One more move starts during the batch, and
    /// its first entry takes `later_round_trip` ms.
    fn limit_after(round_trip: u64, later_round_trip: u64) -> usize {
        let at = |millis| Tick::ZERO.after(Duration::from_millis(millis));
        let owner = BrokerId::new("owner").unwrap();
        let mut pace = Pace::default();
        let mut slots = [(); MOVES_MIN].map(|()| pace.start(at(0), &owner, || MOVES_MIN));
        for slot in &mut slots {
            pace.on_entry(at(round_trip), slot);
        }
        let mut later = pace.start(at(400), &owner, || MOVES_MIN);
        pace.on_entry(at(400 + later_round_trip), &mut later);
        for slot in slots {
            pace.end(at(900), slot, 3);
        }
        pace.sources.get(&owner).unwrap().limit
    }

    #[test]
    fn cancelled_moves_leave_the_limit_as_it_is() {
        let owner = BrokerId::new("owner").unwrap();
        let mut pace = Pace::default();
        for slot in [(); MOVES_MIN].map(|()| pace.start(Tick::ZERO, &owner, || MOVES_MIN)) {
            pace.cancel(Tick::ZERO, slot);
        }
        assert_eq!(pace.sources.get(&owner).unwrap().limit, MOVES_MIN);
    }

    #[test]
    fn log_that_stays_slow_raises_the_limit_at_full_speed() {
        assert_eq!(limit_after(300, 300), MOVES_MIN * GROWTH_MAX as usize);
    }

    #[test]
    fn congestion_that_has_ended_does_not_make_hooks_seem_instant() {
        // The hooks took more than half a second, so their time may only grow by half.
        assert_eq!(limit_after(300, 10), MOVES_MIN * 3 / 2);
    }

    #[test]
    fn stall_of_the_log_does_not_make_hooks_seem_instant() {
        assert_eq!(limit_after(10, 300), MOVES_MIN * 3 / 2);
    }
}
