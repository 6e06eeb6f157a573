//! The CPU time of single threads, in nanoseconds.

use super::{BootClock, Clock, Tick};
use std::cell::Cell;

/// The maximum time for which a reading of a thread's CPU clock is extrapolated, in nanoseconds.
const EXTRAPOLATION_NANOS_MAX: u64 = 100_000;

/// The CPU clock of one thread. Any thread of the process can read it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ThreadCpuClock {
    #[cfg(target_os = "linux")]
    id: nix::time::ClockId,
}

#[cfg(target_os = "linux")]
impl ThreadCpuClock {
    /// The clock of the calling thread, if the system has one.
    pub(crate) fn current() -> Option<Self> {
        // This is the kernel's ABI behind `pthread_getcpuclockid`, which has no safe wrapper. The
        // low bits select a thread's clock (4) with the scheduler's precision (2).
        let id = (!nix::unistd::gettid().as_raw() << 3) | 4 | 2;
        let id = nix::time::ClockId::from_raw(id);
        Some(Self { id }).filter(|clock| clock.read().is_some())
    }

    /// Returns the CPU time that the thread has used, in nanoseconds, or `None` once it has ended.
    pub(crate) fn read(self) -> Option<u64> {
        let time = std::time::Duration::from(self.id.now().ok()?);
        u64::try_from(time.as_nanos()).ok()
    }
}

#[cfg(not(target_os = "linux"))]
impl ThreadCpuClock {
    pub(crate) const fn current() -> Option<Self> {
        None
    }

    pub(crate) const fn read(self) -> Option<u64> {
        None
    }
}

/// A thread's own CPU clock, made cheap enough to read around every poll of a future.
///
/// A real reading is a system call, which takes over a microsecond in some virtual machines. For
/// 0.1 ms after each one, this assumes that the thread keeps running, and adds the time of the
/// monotonic clock. So it is at most that far ahead, and can step back by as much. Work loses the time
/// of such a step, so in a strictly periodic pattern, one very short piece can always seem too cheap.
///
/// A period of 1 ms would save an empty HTTP handler only about 1 % of its time. Short sleeps would
/// add up in it, and could halve the time of the longer work that follows them.
#[derive(Debug)]
pub(crate) struct FastCpuClock {
    clock: Option<ThreadCpuClock>,
    /// The last real reading of the CPU time, in nanoseconds, with the time at which it was taken.
    reading: Cell<Option<(u64, Tick)>>,
}

impl FastCpuClock {
    /// Creates an extrapolating wrapper around a thread's CPU clock. Without a `clock`, the time
    /// stays 0.
    pub(crate) const fn new(clock: Option<ThreadCpuClock>) -> Self {
        let reading = Cell::new(None);
        Self { clock, reading }
    }

    pub(crate) fn now(&self) -> u64 {
        let Some(clock) = self.clock else { return 0 };
        let now = BootClock.now();
        if let Some((time, read_at)) = self.reading.get() {
            let age = now.nanos().saturating_sub(read_at.nanos());
            if age < EXTRAPOLATION_NANOS_MAX {
                return time + age;
            }
        }
        let time = clock.read().unwrap_or(0);
        self.reading.set(Some((time, now)));
        time
    }

    /// Makes the next reading query the system's clock instead of extrapolating, if the work that
    /// just ended, which took `nanos` nanoseconds, was long enough to justify the system call.
    /// Otherwise each short sleep between two such pieces of work would be deducted from the
    /// second.
    pub(crate) fn after_work(&self, nanos: u64) {
        if nanos >= EXTRAPOLATION_NANOS_MAX / 2 {
            self.reading.set(None);
        }
    }
}
