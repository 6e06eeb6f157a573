//! Waiting in real time, for other threads and processes.

use deedbook::clock::{BootClock, Clock};
use std::time::Duration;

/// A timeout that is longer than any single event takes on a busy machine. It only serves to end a
/// hang.
pub const TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[expect(clippy::disallowed_methods, reason = "other processes use real time")]
pub fn sleep(time: Duration) {
    std::thread::sleep(time);
}

/// Repeats `attempt` until it returns a value.
#[track_caller]
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let mut value = None;
    until(what, || {
        value = attempt();
        value.is_some()
    });
    value.unwrap()
}

/// Waits until a condition holds.
#[track_caller]
pub fn until(what: &str, condition: impl FnMut() -> bool) {
    until_within(what, TIMEOUT, condition);
}

/// Waits until a condition holds, and returns how long that took. Panics after `timeout`.
#[track_caller]
pub fn until_within(
    what: &str,
    timeout: Duration,
    mut condition: impl FnMut() -> bool,
) -> Duration {
    let start = BootClock.now();
    while !condition() {
        let waited = BootClock.now().since(start);
        assert!(waited < timeout, "timed out after {waited:.0?}: {what}");
        sleep(POLL_INTERVAL);
    }
    BootClock.now().since(start)
}
