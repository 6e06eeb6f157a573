//! The only source of time: monotonic [`Tick`]s, from a real clock or one controlled by a test.
//!
//! Higher layers never read the time themselves; it is passed to them. No decision uses wall-clock
//! time: [`UnixTime`] is only for display.

mod thread_cpu;
mod unix_time;

pub(crate) use thread_cpu::{FastCpuClock, ThreadCpuClock};
pub use unix_time::UnixTime;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// An instant of a monotonic clock, in nanoseconds since the start of that clock.
///
/// Ticks of different clocks cannot be compared, for example those of two machines.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Tick(u64);

impl Tick {
    /// The start of the clock.
    pub const ZERO: Self = Self(0);

    /// The instant `nanos` nanoseconds after the start of the clock.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the start of the clock.
    #[must_use]
    pub const fn nanos(self) -> u64 {
        self.0
    }

    /// Returns this instant plus `wait`. The result saturates instead of overflowing (after 584
    /// years).
    #[must_use]
    pub fn after(self, wait: Duration) -> Self {
        Self(
            self.0
                .saturating_add(u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX)),
        )
    }

    /// The duration since `earlier`, saturating at zero.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Debug for Tick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tick({:?})", Duration::from_nanos(self.0))
    }
}

/// A source of time.
///
/// An implementation must never go backwards. It should keep running while the machine is
/// suspended, because leases expire during that time too.
pub trait Clock: Send + Sync + fmt::Debug {
    /// The current moment.
    fn now(&self) -> Tick;
}

/// The system's monotonic clock. On Linux, macOS and Windows it keeps running while the machine
/// is suspended.
#[derive(Clone, Copy, Debug, Default)]
pub struct BootClock;

impl Clock for BootClock {
    // On these systems, `Instant` reads a clock that stops during a suspend. A broker would wake up
    // and serve for the rest of a lease that has expired for everybody else.
    #[cfg(any(target_os = "linux", target_vendor = "apple"))]
    fn now(&self) -> Tick {
        #[cfg(target_os = "linux")]
        let clock = rustix::time::ClockId::Boottime;
        // Unlike the Linux clock of this name, Apple's includes the time asleep.
        #[cfg(target_vendor = "apple")]
        let clock = rustix::time::ClockId::Monotonic;

        let now = rustix::time::clock_gettime(clock);
        let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
        let nanos = u64::try_from(now.tv_nsec).unwrap_or(0);
        Tick(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
    }

    // On Windows, `Instant` reads the performance counter, which includes standby and hibernation.
    #[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
    #[expect(
        clippy::disallowed_methods,
        reason = "only this module reads the system's clocks"
    )]
    fn now(&self) -> Tick {
        static START: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
        let start = *START.get_or_init(std::time::Instant::now);
        Tick(u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }
}

/// The CPU time that all threads of this process have used.
#[cfg(target_os = "linux")]
pub(crate) fn process_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::try_from(time).unwrap_or_default()
}

/// A clock that is advanced manually. Clones share the same time.
///
/// # Examples
///
/// ```
/// use deedbook::clock::{Clock, ManualClock};
/// use std::time::Duration;
///
/// let clock = ManualClock::default();
/// let start = clock.now();
/// clock.advance(Duration::from_secs(60));
/// assert_eq!(clock.now().since(start), Duration::from_secs(60));
/// ```
#[derive(Clone, Debug, Default)]
pub struct ManualClock(Arc<AtomicU64>);

impl ManualClock {
    /// Moves the time forward.
    pub fn advance(&self, by: Duration) {
        self.0.fetch_add(
            u64::try_from(by.as_nanos()).unwrap_or(u64::MAX),
            Ordering::SeqCst,
        );
    }

    /// Sets the time. An earlier time than the current one has no effect.
    pub fn set(&self, now: Tick) {
        self.0.fetch_max(now.nanos(), Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Tick {
        Tick(self.0.load(Ordering::SeqCst))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_clock_is_monotonic() {
        let clock = BootClock;
        let first = clock.now();
        assert!(clock.now() >= first);
        #[cfg(target_os = "linux")]
        assert!(first > Tick::ZERO);
    }

    #[test]
    fn tick_arithmetic_saturates() {
        assert_eq!(Tick::ZERO.since(Tick::from_nanos(5)), Duration::ZERO);
        assert_eq!(
            Tick::from_nanos(u64::MAX)
                .after(Duration::from_secs(1))
                .nanos(),
            u64::MAX
        );
    }
}
