//! `cargo test` runs a sample of the cases of each long test. `scripts/verify` runs all of them,
//! by setting `DEEDBOOK_ALL_CASES=1`. Descriptions of tests refer to a run with all cases.
#![allow(dead_code, reason = "not every test program uses every helper")]

pub(crate) fn runs_all_cases() -> bool {
    std::env::var_os("DEEDBOOK_ALL_CASES").is_some_and(|value| value == "1")
}

/// The cases to run: a sample that begins with the first, or all.
pub(crate) fn selected<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    cases.into_iter().step_by(stride().into())
}

/// How many of `count` cases to run.
pub(crate) fn case_count(count: u32) -> u32 {
    count.div_ceil(stride().into())
}

/// A prime, so that the sample does not follow a pattern in the cases, such as the bits of a byte.
fn stride() -> u8 {
    if runs_all_cases() { 1 } else { 11 }
}
