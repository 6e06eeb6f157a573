//! Notices: messages to all readers of the log that change no row. They report how a hook goes, name
//! a broker in a crash loop, or carry a request.
//!
//! A notice is stored as a release by a reserved name. No such name ever holds a bundle, so every
//! release of this library rejects that change, and all of them keep the same rows.

use crate::ids::{BrokerId, BundleId, Holder, Position, SessionToken};
use crate::state::{Change, Entry, Record};
use std::borrow::Borrow;

/// It includes the version of the format. Stored; keep stable.
const PREFIX: &str = "deedbook-signals:notice-1:";

/// What a notice says about its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// Its `acquire` is slow. It confirms the bundle before it serves it.
    Opening,
    /// Its confirmation does not prove yet that the bundle works there. After a crash, it writes
    /// this before it calls `acquire`.
    Unproven,
    /// It serves the bundle.
    Served,
    /// The bundle has failed there after its confirmation.
    Failed,
    /// It passes the assignment on without an attempt.
    Declined,
    /// It does not answer an offer. Another broker writes this.
    Stalled,
    /// Its sessions keep ending early, or no longer do. The leader writes this, about any bundle.
    CrashLoop,
    /// It gives the bundle up although its `release` has not ended.
    Unreleased,
    /// It is a guest, and asks the next broker that starts to unload the bundle.
    Unload,
    /// It is a guest, and asks the next broker that starts to suspend the bundle.
    Suspend,
    /// It withdraws an [`Unload`](Self::Unload) or a [`Suspend`](Self::Suspend).
    Resume,
    /// One of its clients waits for the bundle, so the leader must not hold that back.
    Requested,
}

impl Notice {
    /// All notices of this version.
    pub const ALL: [Self; 12] = [
        Self::Opening,
        Self::Unproven,
        Self::Served,
        Self::Failed,
        Self::Declined,
        Self::Stalled,
        Self::CrashLoop,
        Self::Unreleased,
        Self::Unload,
        Self::Suspend,
        Self::Resume,
        Self::Requested,
    ];

    /// Stored; keep stable.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Opening => "opening",
            Self::Unproven => "unproven",
            Self::Served => "served",
            Self::Failed => "failed",
            Self::Declined => "declined",
            Self::Stalled => "stalled",
            Self::CrashLoop => "crash-loop",
            Self::Unreleased => "unreleased",
            Self::Unload => "unload",
            Self::Suspend => "suspend",
            Self::Resume => "resume",
            Self::Requested => "requested",
        }
    }

    /// Decodes the record of a change. Returns the notice and its broker, if it is one.
    #[inline]
    pub fn from_record(record: &Record<impl Borrow<BrokerId>>) -> Option<(Self, &BrokerId)> {
        let (name, broker) = decode_notice(record)?;
        let notice = Self::ALL.into_iter().find(|notice| notice.name() == name)?;
        Some((notice, broker))
    }

    /// Whether an entry consists of notices, so that its rejection is no conflict.
    #[must_use]
    pub fn fills(entry: &Entry) -> bool {
        !entry.changes().is_empty() && entry.changes().iter().all(is_notice)
    }

    /// Encodes the notice. `began` identifies the attempt: it is the fencing token, or the version
    /// of a stalled offer. For a crash loop it is the longest session in seconds, or zero at its end.
    /// For an operator's command it is the version of the row.
    #[must_use]
    pub fn to_change(self, bundle: &BundleId, broker: &BrokerId, began: Position) -> Change {
        let name =
            BrokerId::new(format!("{PREFIX}{}", self.name())).expect("reserved names are valid");
        Change {
            bundle: bundle.clone(),
            expected: began,
            next: Some(Record::Releasing {
                source: Holder::new(name, SessionToken::default()),
                destination: Some(broker.clone()),
            }),
        }
    }
}

/// The name of a notice and the broker that it is about, if the record is one. This includes
/// notices that a later release has added.
#[inline]
pub fn decode_notice(record: &Record<impl Borrow<BrokerId>>) -> Option<(&str, &BrokerId)> {
    let Record::Releasing {
        source,
        destination: Some(broker),
    } = record
    else {
        return None;
    };
    let name = source.broker.borrow().as_str().strip_prefix(PREFIX)?;
    Some((name, broker.borrow()))
}

#[inline]
pub(super) fn is_notice<Bundle>(change: &Change<Bundle, impl Borrow<BrokerId>>) -> bool {
    change.next.as_ref().and_then(decode_notice).is_some()
}
