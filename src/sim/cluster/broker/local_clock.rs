//! The clock of one process.

use crate::clock::Tick;
use std::time::Duration;

/// The clock of one process: it has a random offset and a small drift.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct LocalClock {
    pub(in crate::sim) offset: u64,
    /// The clock's speed, as local nanoseconds per million nanoseconds of simulation time.
    pub(in crate::sim) rate_ppm: u64,
}

const PPM: u128 = 1_000_000;

impl LocalClock {
    /// Converts a time on the simulation's clock to the time that this clock shows.
    pub(in crate::sim) fn local(self, true_time: Tick) -> Tick {
        let passed = u128::from(true_time.nanos()) * u128::from(self.rate_ppm) / PPM;
        let passed = u64::try_from(passed).unwrap_or(u64::MAX);
        Tick::from_nanos(self.offset.saturating_add(passed))
    }

    /// Sets the clock forward by `by`.
    pub(in crate::sim) fn jump(&mut self, by: Duration) {
        self.offset = Tick::from_nanos(self.offset).after(by).nanos();
    }

    /// Returns the earliest simulation time at which this clock shows at least `local`.
    pub(in crate::sim) fn true_time(self, local: Tick) -> Tick {
        let passed = u128::from(local.nanos().saturating_sub(self.offset)) * PPM;
        let true_time = passed.div_ceil(u128::from(self.rate_ppm));
        Tick::from_nanos(u64::try_from(true_time).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn true_time_is_the_earliest_time_with_that_local_time() {
        for rate_ppm in [990_000, 1_000_000, 1_007_919] {
            let clock = LocalClock {
                offset: 12_345,
                rate_ppm,
            };
            for nanos in [1, 999_999, 1_000_000_007, 86_400_000_000_001] {
                let local = Tick::from_nanos(12_345 + nanos);
                let true_time = clock.true_time(local);
                assert!(clock.local(true_time) >= local);
                assert!(clock.local(Tick::from_nanos(true_time.nanos() - 1)) < local);
            }
        }
    }
}
