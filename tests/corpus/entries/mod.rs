//! The fuzz targets: each is a function of arbitrary bytes that panics if a property does not hold.
//!
//! The programs in fuzz/ include these files one by one, and `tests/corpus/main.rs` replays their
//! corpora. The targets for the command's readers are replayed by its own tests.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a broken property is a panic"
)]

mod blocks;
mod bytes;
mod drafts;
pub(crate) mod entry;
pub(crate) mod frame;
pub(crate) mod import;
pub(crate) mod load_report;
#[path = "../../support/model/mod.rs"]
mod model;
pub(crate) mod plan;
pub(crate) mod protocol;
pub(crate) mod snapshot;
pub(crate) mod table_apply;
