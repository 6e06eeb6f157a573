//! What the readers of an open log may see.

use super::group::Written;
use crate::ids::Position;
use crate::log::Payload;
use crate::log::wakers::Wakers;
use std::collections::VecDeque;

/// The maximum encoded size, in bytes, of the recent payloads that are cached in memory for
/// readers.
const RECENT_BYTES_MAX: usize = 4 << 20;

/// The part of an open log that is visible to readers: its end, its segments, and a cache of recent
/// payloads.
#[derive(Debug)]
pub(super) struct Published {
    /// The next position to be written. Everything before it was acknowledged.
    pub(super) end: Position,
    /// The first positions of the retained segments, in order.
    pub(super) segments: Vec<Position>,
    pub(super) is_closed: bool,
    pub(super) wakers: Wakers,
    /// A cache of the most recently written groups of payloads, up to `end`, each with its first
    /// position.
    recent: VecDeque<(Position, Written)>,
    recent_bytes: usize,
}

impl Published {
    pub(super) fn new(end: Position, segments: Vec<Position>) -> Self {
        Self {
            end,
            segments,
            is_closed: false,
            recent: VecDeque::new(),
            recent_bytes: 0,
            wakers: Wakers::default(),
        }
    }

    /// The first retained position.
    pub(super) fn horizon(&self) -> Position {
        self.segments.first().copied().unwrap_or(self.end)
    }

    /// Up to `count` payloads from `from` on, if they are in memory.
    pub(super) fn recent(&self, from: Position, count: usize) -> Option<Vec<Payload>> {
        let index = self
            .recent
            .partition_point(|(first, _)| *first <= from)
            .checked_sub(1)?;
        let (first, _) = self.recent.get(index)?;
        let skipped = usize::try_from(from.get() - first.get()).ok()?;
        let payloads = self
            .recent
            .range(index..)
            .flat_map(|(_, group)| &group.payloads);
        Some(payloads.skip(skipped).take(count).cloned().collect())
    }

    /// Drops the segments that lie entirely below `horizon`. Returns the first position that is
    /// still retained.
    pub(super) fn trim(&mut self, horizon: Position) -> Position {
        let below = self.segments.iter().filter(|first| **first <= horizon);
        let trimmed = below.count().saturating_sub(1);
        self.segments.drain(..trimmed);
        self.horizon()
    }

    /// Publishes the current segment, which may be new and empty.
    pub(super) fn set_segment(&mut self, segment: Position) {
        if self.segments.last() != Some(&segment) {
            self.segments.push(segment);
        }
    }

    /// Makes `count` records that were written to `segment` visible to readers, and clears the
    /// cache of recent payloads. Tails therefore read these records from the files.
    pub(super) fn push_uncached(&mut self, segment: Position, count: usize) {
        self.set_segment(segment);
        self.end = Position::new(self.end.get() + count as u64);
        self.recent.clear();
        self.recent_bytes = 0;
    }

    /// Makes the payloads that a group commit has written to `segment` visible to readers, and adds
    /// them to the cache of recent payloads.
    pub(super) fn push(&mut self, segment: Position, written: Written) {
        self.set_segment(segment);
        let first = self.end;
        self.end = Position::new(first.get() + written.payloads.len() as u64);
        self.recent_bytes += written.bytes;
        self.recent.push_back((first, written));
        while self.recent_bytes > RECENT_BYTES_MAX
            && let Some((_, oldest)) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.bytes;
        }
    }
}
