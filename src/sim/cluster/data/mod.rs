//! The simulated application's data: a counter and a register for each key.

pub(super) mod counter_cache;
pub(super) mod counters;
pub(super) mod registers;
