//! How a test reports a violated guarantee.

use std::fmt;

/// The value of a promise that was kept; panics if it was broken.
#[track_caller]
pub(super) fn expect_ok<T, E: fmt::Display>(guarantee: &str, result: Result<T, E>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => violated(&format!("{guarantee}: {error}")),
    }
}

#[track_caller]
#[expect(clippy::panic, reason = "this is how a test says that it failed")]
pub(super) fn violated(guarantee: &str) -> ! {
    panic!("a guarantee is violated: {guarantee}")
}
