//! Log compaction: replays the log to a fixed position, writes the result as a snapshot, publishes
//! the snapshot, and only then trims the entries that it covers.
//!
//! The compactor validates entries like every reader of the [`table`](crate::table), so the
//! snapshot has the last *valid* state of each bundle. A failed or abandoned attempt leaves nothing
//! visible, and the *horizon*, the first position after the newest snapshot, never decreases
//! (invariant I10).
//!
//! The leader of a cluster compacts automatically. Without brokers, call
//! [`OwnershipLog::auto_compact`](crate::OwnershipLog::auto_compact).
//!
//! | type | purpose |
//! | --- | --- |
//! | [`Policy`] | decides when to compact |
//! | [`Compactor`] | a thread that compacts any [`EventLog`](crate::log::EventLog) on request |
//! | [`Attempt`] | one compaction without a thread, which does a bounded amount of work per call |
//! | [`Report`] | what a compaction has read and written |
//!
//! # Examples
//!
//! ```
//! use deedbook::{BrokerId, NextState, OwnershipLog};
//!
//! let red = BrokerId::new("red")?;
//! let blue = BrokerId::new("blue")?;
//! let mut log = OwnershipLog::memory();
//! let bundle = &log.ensure_namespace(&"acme/orders".parse()?, None)?[0];
//! log.assign(bundle, &red)?;
//! // The last entry for the bundle is invalid.
//! assert!(log.append(&blue, bundle, NextState::Owned)?.is_err());
//!
//! let report = log.compact()?;
//! assert_eq!(report.entries_read, 4);
//! assert_eq!(report.rows_after, 1);
//! log.rebuild()?;
//! assert_eq!(log.view().owner(bundle), Some(&red));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod attempt;
mod error;
mod history;
mod policy;
mod worker;

pub use attempt::{Attempt, Config, End, Progress, Report};
pub use error::Error;
pub use policy::{Counters, Policy, Reason};
pub use worker::Compactor;
pub(crate) use worker::Goal;
