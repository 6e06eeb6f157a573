//! The trace of a run, one line per event: the same seed prints the same bytes.
//!
//! A line is `seconds who what`. `who` is a broker with the number of its process, or `log`,
//! `operator` or `fault`.

use crate::clock::Tick;
use siphasher::sip::SipHasher13;
use std::collections::VecDeque;
use std::fmt;
use std::hash::Hasher;

/// The number of most recent lines that a [`Trace`] keeps.
pub const LINES_KEPT: usize = 1_000;

/// A text record of a simulation's events. It keeps the last [`LINES_KEPT`] lines, and a hash of
/// all lines.
#[derive(Debug)]
pub struct Trace {
    lines: VecDeque<String>,
    count: u64,
    hasher: SipHasher13,
}

impl Default for Trace {
    fn default() -> Self {
        Self {
            lines: VecDeque::with_capacity(LINES_KEPT),
            count: 0,
            hasher: SipHasher13::new(),
        }
    }
}

impl Trace {
    /// Returns the most recent lines of the trace, oldest first, up to [`LINES_KEPT`].
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }

    /// Returns the lines recorded after the first `count`, except those that are no longer kept.
    pub(in crate::sim) fn lines_from(&self, count: u64) -> impl Iterator<Item = &str> {
        let new = usize::try_from(self.count.saturating_sub(count)).unwrap_or(usize::MAX);
        let first = self.lines.len().saturating_sub(new);
        self.lines.range(first..).map(String::as_str)
    }

    /// Returns how many lines were recorded, including lines that are no longer kept.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// A hash of all lines so far. Equal runs have equal hashes.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    pub(in crate::sim) fn line(
        &mut self,
        now: Tick,
        who: fmt::Arguments<'_>,
        what: fmt::Arguments<'_>,
    ) {
        use fmt::Write;
        let mut line = if self.lines.len() < LINES_KEPT {
            String::new()
        } else {
            self.lines.pop_front().unwrap_or_default()
        };
        line.clear();
        let seconds = now.nanos() / 1_000_000_000;
        let nanos = now.nanos() % 1_000_000_000;
        // Writing to a string cannot fail.
        _ = write!(line, "{seconds}.{nanos:09} {who} {what}");
        self.hasher.write(line.as_bytes());
        self.hasher.write_u8(b'\n');
        self.lines.push_back(line);
        self.count += 1;
    }
}
