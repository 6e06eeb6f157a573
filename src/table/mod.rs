//! The table view: the owner of every bundle, rebuilt from the log.
//!
//! It builds on the rules of [`state`](crate::state), the [`log`](crate::log) and its
//! [`snapshots`](crate::snapshot). The compactor, the protocol and the channel build on it. A
//! [`Table`] is the fold of all accepted entries (invariant I1): every reader of a log gets the
//! same table and the same [`Digest`], whichever snapshot it starts from. A [`Reader`] keeps a
//! table up to date with a log. A [`Feed`] is for readers that apply entries themselves.

mod attempts;
mod destination;
mod digest;
mod error;
mod feed;
mod fold;
mod index;
mod notice;
mod reader;
mod rows;
mod slots;
mod times;
mod transition;

pub(crate) use attempts::is_stopped;
#[doc(hidden)]
pub use destination::Destination;
pub use digest::Digest;
pub use error::Error;
pub use feed::{Feed, FeedItem, Replay};
pub use fold::{Applied, RowChange, Table, Tally};
#[doc(hidden)]
pub use notice::Notice;
pub use reader::{Reader, ReaderEvent};
pub use times::Times;
#[doc(hidden)]
pub use transition::Transition;
