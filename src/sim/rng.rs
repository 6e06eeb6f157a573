//! The random numbers of a run, drawn from one seed.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};
use std::time::Duration;

/// A stream of random numbers that is the same on every machine and in every release.
#[derive(Clone, Debug)]
pub(super) struct Rng(ChaCha8Rng);

impl Rng {
    pub(super) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// Returns a random number in `0..bound`, or zero if `bound` is zero.
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64().checked_rem(bound).unwrap_or(0)
    }

    /// Returns `true` with a probability of `share` in 1,000.
    pub(super) fn per_mille(&mut self, share: u64) -> bool {
        self.below(1_000) < share
    }

    /// A random duration in the span, inclusive, with microsecond resolution.
    pub(super) fn between(&mut self, span: Span) -> Duration {
        let width = span.max.saturating_sub(span.min).as_micros();
        let width = u64::try_from(width).unwrap_or(u64::MAX - 1);
        span.min + Duration::from_micros(self.below(width + 1))
    }

    /// Returns a random item of `all`, or `None` if it is empty.
    pub(super) fn pick<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        let index = self.below(u64::try_from(all.len()).unwrap_or(0));
        all.get(usize::try_from(index).unwrap_or(0))
    }
}

/// An inclusive range of durations, from which the simulator draws delays and intervals at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "DurationRange")]
pub struct Span {
    /// The shortest duration in the range, inclusive.
    pub min: Duration,
    /// The longest duration in the range, inclusive.
    pub max: Duration,
}

impl Span {
    /// Creates a range of durations from `min` to `max` milliseconds.
    #[must_use]
    pub const fn millis(min: u64, max: u64) -> Self {
        Self {
            min: Duration::from_millis(min),
            max: Duration::from_millis(max),
        }
    }
}
