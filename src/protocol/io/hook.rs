//! The protocol's callbacks into the application.

use crate::ids::{BrokerId, BundleId, Fence};
use std::time::Duration;

/// A callback into the application for a change of ownership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hook {
    /// Start serving a bundle. Pass the fencing token to storage with every write.
    Acquire {
        /// The bundle to open.
        bundle: BundleId,
        /// The fencing token of this ownership.
        fence: Fence,
    },
    /// Stop serving a bundle.
    Release {
        /// The bundle to close.
        bundle: BundleId,
        /// The fencing token that the bundle was acquired with.
        fence: Fence,
        /// The next owner, if known, so that clients can be redirected.
        destination: Option<BrokerId>,
    },
    /// Prepare a bundle's data for a split. The bundle is served until its children take over.
    Split {
        /// The bundle that is being split.
        bundle: BundleId,
        /// The fencing token of the parent's ownership.
        fence: Fence,
        /// The resulting bundles, in order.
        children: Vec<BundleId>,
    },
}

impl Hook {
    /// Returns the bundle that the hook concerns.
    #[must_use]
    pub const fn bundle(&self) -> &BundleId {
        match self {
            Self::Acquire { bundle, .. }
            | Self::Release { bundle, .. }
            | Self::Split { bundle, .. } => bundle,
        }
    }

    /// Returns the hook's name: `acquire`, `release` or `split`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Acquire { .. } => "acquire",
            Self::Release { .. } => "release",
            Self::Split { .. } => "split",
        }
    }
}

/// Where the keys of a bundle that is being prepared come from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// Another broker serves the bundle and will hand it over.
    Transfer {
        /// The broker that currently serves the bundle.
        source: BrokerId,
    },
    /// The bundle will be a child of one that this broker serves.
    Split {
        /// The bundle that is being split.
        parent: BundleId,
    },
    /// The bundle will replace two that this broker serves.
    Merge {
        /// Of the two bundles being merged, the one with the lower keys.
        left: BundleId,
        /// Of the two bundles being merged, the one with the higher keys.
        right: BundleId,
    },
}

/// A callback into the application before this broker owns a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Preparation {
    /// Prepare to serve a bundle; answer with
    /// [`Input::HookDone`](crate::protocol::Input::HookDone).
    Begin {
        /// The ID with which to report the end of this hook.
        id: HookId,
        /// The bundle to prepare.
        bundle: BundleId,
        /// The broker or bundles that currently serve the keys.
        origin: Origin,
    },
    /// Stop preparing a bundle and discard the prepared state. No response is needed.
    Cancel {
        /// The bundle whose preparation is cancelled.
        bundle: BundleId,
    },
}

/// Identifies one invocation of a hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HookId(pub u64);

/// How a hook ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookResult {
    /// The hook succeeded.
    Done,
    /// The hook failed or panicked.
    Failed,
}

/// How a hook ended, with the text of its error.
pub(crate) type HookEnd = Result<(), String>;

impl HookResult {
    pub(crate) fn into_end(self) -> HookEnd {
        match self {
            Self::Done => Ok(()),
            Self::Failed => Err("no reason given".to_owned()),
        }
    }
}

/// A hook that has reported no progress within its [timeout](crate::protocol::Config::hook_limit).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OverdueHook {
    /// The hook's name: `acquire`, `release` or `split`.
    pub kind: &'static str,
    /// The bundle that the hook was called for.
    pub bundle: BundleId,
    /// The time since the hook was called.
    pub running_for: Duration,
}
