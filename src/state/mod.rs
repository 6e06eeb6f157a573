//! Records, changes and entries, and the rules that accept or reject them.
//!
//! A [`Record`] is the state of one bundle. A [`Change`] replaces a record, provided that nobody
//! has changed it since its author read it. An [`Entry`] is one append to the log, and its changes
//! apply together or not at all.
//!
//! The log stores entries without validating them. Every reader validates them with
//! [`resolve_entry`], which is a pure function, so all readers accept the same ones.
//!
//! # The transitions
//!
//! First the ordinary transitions, then those that the leader forces. A bundle is created only with
//! its namespace (`Free`), or by a split or a merge (`Owned`). It ends only as `Deleted` or with
//! its namespace.
//!
//! | from | to | by | conditions |
//! | --- | --- | --- | --- |
//! | Free | Assigning | any broker | the namespace is not being deleted |
//! | Assigning | Owned | the destination | names its author as holder |
//! | Assigning | Assigning | the destination | another destination; the namespace is not being deleted |
//! | Assigning | Free | the destination | - |
//! | Owned | Releasing | any broker | the holder stays; the destination, if any, is not the holder; with a destination: the namespace is not being deleted |
//! | Owned | Splitting | any broker | the holder stays; the cuts lie inside the bundle; the namespace is not being deleted |
//! | Owned | Owned | a newer session of the broker that holds it | names its author as holder |
//! | Releasing | Assigning | the session that holds it | the destination stays; the namespace is not being deleted |
//! | Releasing | Free | the session that holds it | no destination waits for it, or the namespace is being deleted |
//! | Releasing | Releasing | a newer session of the broker that holds it | names its author as holder; the destination stays |
//! | Splitting | Deleted | the session that holds it | the children are created with it, owned by the source |
//! | Splitting | Splitting | a newer session of the broker that holds it | names its author as holder; the cuts stay |
//! | Assigning | Assigning | the leader | another destination; the namespace is not being deleted |
//! | Assigning | Free | the leader | - |
//! | Owned | Assigning | the leader | the namespace is not being deleted |
//! | Owned | Free | the leader | - |
//! | Releasing | Assigning | the leader | the namespace is not being deleted |
//! | Releasing | Free | the leader | - |
//! | Splitting | Splitting | the leader | another holder, or none; the cuts stay |
//! | Deleted | Init | the leader | - |
//!
//! # Protocol version 2
//!
//! Version 2 adds changes that version 1 rejects. In the first row the bundle stays owned and gets
//! an [`Offer`]. The second row withdraws an offer, and the third aborts a split.
//!
//! | from | to | by | conditions |
//! | --- | --- | --- | --- |
//! | Owned | Assigning | any broker | the destination, if any, is not the holder; the namespace is not being deleted |
//! | Owned | Owned | any broker | the holder stays |
//! | Splitting | Owned | the session that holds it | the holder stays |
//!
//! A merge is an entry with two equal changes for two adjacent bundles that one session owns, the
//! left one first. The first row offers them to their own broker. The second creates the merged
//! bundle, owned by the same session.
//!
//! | from | to | by | conditions |
//! | --- | --- | --- | --- |
//! | Owned | Assigning | any broker | the namespace is not being deleted |
//! | Owned | Deleted | the session that holds it | the namespace is not being deleted |

mod attempts;
mod effect;
mod entry;
mod facts;
mod offer;
mod record;
mod rejection;
mod resolve;
pub mod rules;
mod transition;
mod view;

#[doc(hidden)]
pub use attempts::Attempts;
pub(crate) use attempts::{
    AttemptState, BrokerAttempts, BundleAttempts, FAILURES_MAX, FailureKind, Recovery, Scope,
    StopOrder, Streak,
};
pub use effect::{Accepted, Fact, Verdict};
pub use entry::{Body, CHANGES_MAX, Change, Entry, PARTS_MAX, Signature};
pub(crate) use facts::FORGET_SESSIONS;
pub use facts::Facts;
pub use offer::Offer;
pub(crate) use offer::merge_changes;
pub use record::{Record, Row, State};
pub use rejection::Rejection;
pub use resolve::resolve_entry;
pub(crate) use resolve::{Resolved, resolve_changes, resolve_into};
pub use transition::{Context, resolve_change};
pub(crate) use transition::{Fault, change_row};
pub use view::{COVERING_MAX, Phase, View};

#[deprecated(note = "moved to `deedbook::pulsar::rules`")]
#[doc(hidden)]
pub use crate::pulsar::rules as pulsar;

/// The newest protocol version that this library supports. The library does not read a log that
/// requires a newer one.
#[doc(alias = "PROTOCOL_VERSION")]
pub const RULES_VERSION: u32 = 2;

/// The first protocol version that has offers and merges.
pub(crate) const OFFERS_SINCE: u32 = 2;
