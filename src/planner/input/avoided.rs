//! Brokers that receive no bundles because their hooks fail or hang.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A broker that is avoided as a destination. It keeps serving the bundles that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Avoided {
    /// The broker's most recent kind of failure.
    pub fault: AvoidReason,
    /// How many handovers to the broker have failed in a row.
    pub failures: u32,
    /// The time until the broker may be sent one bundle, to test whether it works again. `None`
    /// while a handover to it is in flight.
    pub probe_in: Option<Duration>,
    /// Whether the broker seems slow or hung. `None` unless it has stopped answering its open
    /// offers.
    pub(crate) stall: Option<Stall>,
}

/// What is known about a broker that answers no offer. From outside, a slow `prepare` and a hung
/// one look the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    /// The broker might just be slow rather than hung. Plans assume that it will accept its offers.
    Recent,
    /// The broker is presumed to hang in `prepare`.
    Long,
    /// The broker is presumed hung. However, no broker has completed a `prepare` yet, so this delay
    /// could be normal.
    Unmeasured,
}

/// How a broker fails to take bundles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AvoidReason {
    /// The broker's `prepare` hook returns errors, so offers to it are withdrawn.
    PrepareFails,
    /// The broker does not answer offers, because its `prepare` hook makes no progress.
    PrepareHangs,
    /// The broker's `acquire` hook returns errors, so it gives up the bundles assigned to it.
    AcquireFails,
    /// Assignments to the broker time out, because its `acquire` hook does not return.
    AcquireHangs,
}

impl Avoided {
    /// Whether the moves in flight to the broker are still expected to complete.
    pub(crate) fn is_awaited(&self) -> bool {
        self.stall == Some(Stall::Recent)
    }

    /// Whether the broker may now receive one bundle, to test whether it works again.
    pub(crate) fn is_probe_due(&self) -> bool {
        self.probe_in == Some(Duration::ZERO)
    }
}

impl fmt::Display for AvoidReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PrepareFails => "its `prepare` hook keeps failing",
            Self::PrepareHangs => "its `prepare` hook makes no progress",
            Self::AcquireFails => "its `acquire` hook keeps failing",
            Self::AcquireHangs => "its `acquire` hook keeps timing out",
        })
    }
}
