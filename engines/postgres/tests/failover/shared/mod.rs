//! The tests that run on both engines. The test program provides `Server` and `connect`.

mod broker;
mod journal;
pub(crate) mod ledger;
mod scenarios;
mod soak;
pub(crate) mod world;
