//! Adaptive waiting: polls briefly before sleeping, if the previous wait was short.

use crate::clock::{BootClock, Clock};
use crate::sync::{Condvar, MutexGuard, thread};
use std::cell::Cell;
use std::time::Duration;

/// How long a thread polls at most before it sleeps: a few times what it costs to wake a thread on
/// another CPU.
const POLL_MAX: Duration = Duration::from_micros(60);

thread_local! {
    /// Whether this thread's last wait was shorter than [`POLL_MAX`].
    static WAS_SHORT: Cell<bool> = const { Cell::new(false) };
}

/// Blocks on the condition variable `on` while `condition` is true. [Polls](poll_before) briefly
/// first if this thread's last wait was short.
pub(crate) fn poll_while<T>(
    on: &Condvar,
    guard: &mut MutexGuard<'_, T>,
    condition: impl Fn(&mut T) -> bool,
) {
    poll_before(guard, &condition, |guard| on.wait_while(guard, &condition));
}

/// Calls `wait`, after polling briefly if this thread's last wait was short. Polling yields between
/// checks, and ends once `condition` is false. A thread whose waits are long, because of a disk, a
/// network or busy CPUs, sleeps at once.
pub(crate) fn poll_before<'a, T, End>(
    guard: &mut MutexGuard<'a, T>,
    condition: impl Fn(&mut T) -> bool,
    wait: impl FnOnce(&mut MutexGuard<'a, T>) -> End,
) -> End {
    if !condition(guard) {
        return wait(guard);
    }
    let start = BootClock.now();
    // Shuttle's schedules must not depend on real time.
    let is_short = || !cfg!(shuttle) && BootClock.now().since(start) < POLL_MAX;
    while WAS_SHORT.get() && condition(guard) && is_short() {
        MutexGuard::unlocked(guard, thread::yield_now);
    }
    let end = wait(guard);
    WAS_SHORT.set(is_short());
    end
}
