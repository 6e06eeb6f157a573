//! How a test reports a violated guarantee.

use std::fmt;

/// The value of a promise that was kept; panics if it was broken.
#[track_caller]
pub(super) fn kept<T, E: fmt::Display>(promise: &str, result: Result<T, E>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => broken(&format!("{promise}: {error}")),
    }
}

#[track_caller]
#[expect(clippy::panic, reason = "this is how a test says that it failed")]
pub(super) fn broken(promise: &str) -> ! {
    panic!("a guarantee is violated: {promise}")
}
