//! The file log: one directory, one writing process, and any number of following processes.
//!
//! [Storage format](crate::guide::format) specifies every byte, and what a crash leaves at each
//! step.

// The modules, from the bottom up: `format` holds the format's constants. `header`, `frame` and
// `block` encode and decode values without I/O. `directory`, `segment`, `reader` and `snapshot`
// read and write files. `spare` prepares segments, as far as `reserve` allows. `group` and `writer`
// are the state machine for appends. `recovery` finds the end of a log when it is opened. `queue`
// decides which thread drives the writer. `shared` adds the locks. `file_log` and `read_only` are
// the handles. `inspect`, `fullness`, `copy` and `repair` are for operators.

mod block;
mod builder;
mod copy;
mod dedup;
mod directory;
mod durability;
mod file_log;
mod format;
mod frame;
pub(crate) mod fullness;
mod group;
mod header;
pub mod inspect;
mod open_error;
mod published;
mod queue;
pub(crate) mod read_only;
mod reader;
mod recovery;
pub mod repair;
mod reserve;
mod restored;
mod segment;
mod shared;
mod sink;
mod snapshot;
mod spare;
mod tail;
mod writer;

pub use builder::{FileLogBuilder, SEGMENT_BYTES, SEGMENT_BYTES_MAX};
pub use copy::{Copied, CopyError, Copying, Identity};
pub use durability::Durability;
pub use file_log::FileLog;
pub use format::{SEGMENT_BYTES_MIN, SNAPSHOT_BLOCK_BYTES_MAX};
pub use open_error::OpenError;
pub use queue::PENDING_APPENDS_MAX;
pub use read_only::ReadOnlyFileLog;
pub use recovery::Cut;
pub use shared::SNAPSHOTS_KEPT;
