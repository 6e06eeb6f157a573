//! The fuzz targets: each is a function of arbitrary bytes that panics if a property does not hold.
//!
//! The programs in fuzz/ call them, and `tests/corpus` replays their corpora. The targets for the
//! command's readers are in `cli/tests/command/corpus`, so that this package need not build it.

mod blocks;
mod bytes;
mod drafts;
pub mod entry;
pub mod frame;
pub mod import;
pub mod load_report;
pub mod plan;
pub mod protocol;
pub mod snapshot;
pub mod table_apply;
