//! What the protocol asks of the embedder.

use crate::ids::{BrokerId, BundleId, Fence};
use std::time::Duration;

/// What the embedder does when ownership changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hook {
    /// Begin to serve a bundle; hand the fence to storage with every write.
    Acquire {
        /// The bundle.
        bundle: BundleId,
        /// The fencing token of this ownership.
        fence: Fence,
    },
    /// Stop serving a bundle.
    Release {
        /// The bundle.
        bundle: BundleId,
        /// The fencing token that it was acquired with.
        fence: Fence,
        /// The broker that serves it next, if that is known, so that clients can go there.
        destination: Option<BrokerId>,
    },
    /// Prepare a bundle's data to be divided. The bundle is served until its children are.
    Split {
        /// The bundle.
        bundle: BundleId,
        /// The fencing token of the parent's ownership.
        fence: Fence,
        /// What it becomes, in order.
        children: Vec<BundleId>,
    },
}

impl Hook {
    /// Which bundle it is about.
    #[must_use]
    pub const fn bundle(&self) -> &BundleId {
        match self {
            Self::Acquire { bundle, .. }
            | Self::Release { bundle, .. }
            | Self::Split { bundle, .. } => bundle,
        }
    }

    /// What it does, in a word: `acquire`, `release` or `split`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Acquire { .. } => "acquire",
            Self::Release { .. } => "release",
            Self::Split { .. } => "split",
        }
    }
}

/// Where the keys of a bundle come from that is prepared.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// Another broker serves the bundle, and is going to hand it over.
    Transfer {
        /// That broker.
        source: BrokerId,
    },
    /// It is going to be a child of a bundle that this broker serves.
    Split {
        /// That bundle.
        parent: BundleId,
    },
    /// It is going to replace two bundles that this broker serves.
    Merge {
        /// The one with the lower keys.
        left: BundleId,
        /// The one with the higher keys.
        right: BundleId,
    },
}

/// What the embedder does before a bundle is this broker's.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Preparation {
    /// Prepare to serve a bundle; answer with [`Input::HookDone`](super::Input::HookDone).
    Begin {
        /// Names the run.
        id: HookId,
        /// The bundle.
        bundle: BundleId,
        /// Where its keys come from.
        origin: Origin,
    },
    /// Stop preparing a bundle, and drop what is prepared. It needs no answer.
    Cancel {
        /// The bundle.
        bundle: BundleId,
    },
}

/// Names one run of a hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HookId(pub u64);

/// How a hook ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookResult {
    /// It succeeded.
    Done,
    /// It failed or panicked.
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

/// A hook that has shown no sign of life within the [limit](super::Config::hook_limit).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OverdueHook {
    /// What it is to do: `acquire`, `release` or `split`.
    pub kind: &'static str,
    /// The bundle.
    pub bundle: BundleId,
    /// How long it has run.
    pub running_for: Duration,
}
