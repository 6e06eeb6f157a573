//! The fuzz targets: each is a function of arbitrary bytes that panics if a property does not hold.
//!
//! The programs in fuzz/ call them, and `tests/corpus` replays their corpora. The targets for the
//! command's readers take the reader as an argument, so that the library's tests need not build the
//! command. `cli/tests/command/corpus.rs` replays those.

mod blocks;
pub mod broker_conf;
mod bytes;
mod drafts;
pub mod entry;
pub mod event_files;
pub mod frame;
pub mod import;
pub mod load_files;
pub mod load_report;
pub mod load_table;
pub mod ownership_batches;
pub mod ownership_log;
pub mod plan;
pub mod postgres_address;
pub mod postgres_passfile;
pub mod protocol;
pub mod scenario;
pub mod snapshot;
pub mod table_apply;
