//! Brokers that receive no bundles because their hooks fail or hang.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A broker that is avoided as a destination. It keeps serving the bundles that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Avoided {
    /// What went wrong last.
    pub fault: AvoidReason,
    /// How many handovers to it have failed in a row.
    pub failures: u32,
    /// The time until it may be probed with one bundle. `None` while a handover to it is in flight.
    pub probe_in: Option<Duration>,
    /// Set while it has open offers and answers none.
    pub(crate) stall: Option<Stall>,
}

/// What is known about a broker that answers no offer. From outside, a slow `prepare` and a hung
/// one look the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    /// It may only be slower than the others. Plans still count on its offers.
    Recent,
    /// It is presumed hung.
    Long,
    /// It is presumed hung, but no prepare has succeeded yet: all brokers may be this slow.
    Unmeasured,
}

/// How a broker fails to take bundles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AvoidReason {
    /// It withdraws offers: `prepare` returns an error.
    PrepareFails,
    /// Offers to it make no progress.
    PrepareHangs,
    /// It gives assignments up: `acquire` returns an error.
    AcquireFails,
    /// Assignments to it time out.
    AcquireHangs,
}

impl Avoided {
    /// Whether the moves in flight to the broker are still expected to complete.
    pub(crate) fn is_awaited(&self) -> bool {
        self.stall == Some(Stall::Recent)
    }

    /// Whether the broker may receive one bundle now.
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
