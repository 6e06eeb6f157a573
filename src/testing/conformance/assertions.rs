//! How a test reports a violated guarantee.

use std::fmt;

/// Returns the value, or panics with the violated guarantee.
#[track_caller]
pub(super) fn expect_ok<T, E: fmt::Display>(guarantee: &str, result: Result<T, E>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => violated(&format!("{guarantee}: {error}")),
    }
}

#[track_caller]
#[expect(clippy::panic, reason = "tests fail by panicking")]
pub(super) fn violated(guarantee: &str) -> ! {
    panic!("a guarantee is violated: {guarantee}")
}
