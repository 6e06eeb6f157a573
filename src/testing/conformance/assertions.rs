//! How a test reports a violated guarantee.

use std::fmt;

#[track_caller]
pub(super) fn expect(guarantee: &str, holds: bool) {
    if !holds {
        violated(guarantee);
    }
}

#[track_caller]
pub(super) fn expect_eq<T: PartialEq + fmt::Debug>(guarantee: &str, found: T, expected: T) {
    if found != expected {
        // Entries and blocks can have a megabyte, which would bury the guarantee.
        let [found, expected] = [found, expected].map(|value| format!("{value:?}"));
        violated(&format!(
            "{guarantee}\n   found: {found:.2000}\nexpected: {expected:.2000}"
        ));
    }
}

/// Unwraps `result`. If it is an error, panics with a message that names the violated `guarantee`.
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
