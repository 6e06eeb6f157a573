//! The table view: the owner of every bundle, rebuilt from the log.
//!
//! A [`Table`] is the *fold* of a [`log`](crate::log): the result of applying, in order, every entry
//! that the rules of [`state`](crate::state) accept. Every reader of a log gets the same table and
//! the same [`Digest`], whichever [`snapshot`](crate::snapshot) it starts from (invariant I1).
//!
//! An [`OwnershipLog`](crate::OwnershipLog) or a [`Follower`](crate::Follower) keeps a table up to
//! date for you. Use a [`Reader`] to see each entry, or a [`Feed`] to apply the entries yourself.

mod attempts;
pub(crate) mod class;
mod destination;
mod digest;
mod error;
mod feed;
mod fold;
mod index;
pub(crate) mod notice;
mod reader;
mod rows;
pub(crate) mod signals;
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
