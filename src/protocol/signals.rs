//! Signals from operators to all brokers. A signal is a reserved namespace, and is set while that
//! namespace exists.
//!
//! Signals are ordinary log entries, so they work on every engine, reach brokers that start later,
//! and record their author. A broker treats an unknown signal as an unused namespace. A signal has no
//! bundles: a table lists it only in its [facts](crate::table::Table::facts).

pub(crate) use crate::table::signals::SessionSignal;
#[doc(hidden)]
pub use crate::table::signals::{apply_undrains, drain_check, probe};
pub use crate::table::signals::{balancing_off, end_of_drain, is_balancing_off, is_signal};
