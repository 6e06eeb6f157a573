//! How many bundles of one owner may pause at once for planned moves.
//!
//! If all bundles stopped together, their hooks would queue for connections or disks while their keys
//! are unserved. The right number depends on the hooks, so it is measured. Moves are counted in
//! rounds, and after each round the limit is scaled by the ratio of an acceptable pause to the longest
//! one. It grows while hooks are instant or run in parallel, and settles where they start to queue.
//!
//! A round ends only when all its moves have ended. If each quick move raised the limit, the bundles
//! with nothing to flush would raise it to the maximum before the first real flush had been measured.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::protocol::io::touched::WaitList;
use std::time::Duration;

/// The initial and lowest limit. Connection pools commonly have ten connections.
pub(super) const MOVES_MIN: usize = 8;

/// Beyond this, the brokers' own work would lengthen the pauses, and moves would be no faster.
const MOVES_MAX: usize = 500;

/// The most that one round multiplies the limit by.
const GROWTH_MAX: f64 = 4.0;

/// A pause this short is acceptable even if most of it is spent in a queue.
const SHORT_PAUSE: Duration = Duration::from_millis(250);

/// A longer pause is acceptable up to this multiple of that in the quickest round.
const SLOWDOWN_MAX: f64 = 1.5;

/// `Releasing`, `Assigning` and `Owned`.
const ENTRIES_PER_MOVE: u32 = 3;

/// The moves that this broker has started, by their old owner. An owner with slow hooks blocks no
/// other.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    sources: IdMap<BrokerId, Source>,
    /// The sources at which a move has ended in this step.
    freed: Vec<BrokerId>,
}

/// A move's place within the limit.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) source: BrokerId,
    number: usize,
    since: Tick,
    /// How long its first entry took to come back from the log.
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
    round: Round,
    /// The longest pause of the quickest round so far.
    baseline: Duration,
    waiting: WaitList,
}

#[derive(Debug)]
struct Round {
    /// The number of the first move that is not part of it.
    end: usize,
    unfinished: usize,
    longest_pause: Duration,
}

impl Pace {
    /// Whether a move may start now. If not, the bundle waits for a slot.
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

    /// Starts a move, also beyond the limit. `limit_min` applies if it is the first one.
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

    pub(super) fn end(&mut self, now: Tick, slot: Slot) {
        if let Some(source) = self.sources.get_mut(&slot.source) {
            source.end(now, &slot);
        }
        if self.freed.last() != Some(&slot.source) {
            self.freed.push(slot.source);
        }
    }

    /// The next waiting bundle for which a slot is free.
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

impl Slot {
    /// An entry of the move has been read.
    pub(super) fn on_entry(&mut self, now: Tick) {
        self.round_trip.get_or_insert(now.since(self.since));
    }

    /// The pause without the time in the log. Changes share entries, so fewer moves would not shorten
    /// that part.
    fn pause(&self, now: Tick) -> Duration {
        let in_log = self.round_trip.unwrap_or_default() * ENTRIES_PER_MOVE;
        now.since(self.since).saturating_sub(in_log)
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
            round: Round {
                end: limit,
                unfinished: limit,
                longest_pause: Duration::ZERO,
            },
            baseline: Duration::MAX,
            waiting: WaitList::default(),
        }
    }

    fn end(&mut self, now: Tick, slot: &Slot) {
        self.moving -= 1;
        self.progress_at = now;
        let round = &mut self.round;
        if slot.number < round.end {
            round.unfinished -= 1;
            round.longest_pause = round.longest_pause.max(slot.pause(now));
        }
        if round.unfinished == 0 {
            self.begin_round();
        }
    }

    /// Adjusts the limit. The next round consists of the moves in flight, and of those that fill the
    /// new limit.
    fn begin_round(&mut self) {
        let pause = self.round.longest_pause;
        self.baseline = self.baseline.min(pause);
        let acceptable = self.baseline.mul_f64(SLOWDOWN_MAX).max(SHORT_PAUSE);
        let factor = acceptable.div_duration_f64(pause).min(GROWTH_MAX);
        let scaled = (self.limit as f64 * factor).round() as usize;
        self.limit = scaled.clamp(self.limit_min, MOVES_MAX);

        let free = self.limit.saturating_sub(self.moving);
        self.round = Round {
            end: self.started + free,
            unfinished: self.moving + free,
            longest_pause: Duration::ZERO,
        };
    }
}
