//! The requests that a client can make.

use crate::ids::{BrokerId, BundleId, Position};
use crate::protocol::io::{Action, Merge, Request};

/// Any command or lookup that the protocol accepts. The public [`Request`] is exhaustive, so newer
/// kinds are added here.
#[derive(Debug)]
pub(crate) enum Ask {
    Request(Request),
    Merge(Merge),
    /// An assignment to the broker that placement chooses, for which any owner will do. If another
    /// broker assigns the bundle first, this command waits for that assignment. The same assignment
    /// as a [`Request`] fails with a conflict instead, which programs may rely on.
    Place(BundleId),
    /// A transfer to a broker that placement chooses.
    MoveAway {
        bundle: BundleId,
        expected: Option<Position>,
    },
    /// A report on the task of a job's partition. An error means that the task has failed for good
    /// on this broker, which counts like a failed `acquire`. `Ok` means that it has run for long
    /// enough to count as a success.
    ReportTask {
        bundle: BundleId,
        outcome: Result<(), String>,
    },
    /// A command that works in every state of the bundle.
    Intervene {
        bundle: BundleId,
        expected: Option<Position>,
        intervention: Intervention,
    },
}

/// What an operator does to a bundle, whatever its state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Intervention {
    /// Move the bundle to the given broker, without waiting for its hooks to finish.
    Transfer(BrokerId),
    /// Free the bundle, without waiting for its hooks to finish.
    Unload,
    /// Take the bundle out of service until it is resumed.
    Suspend,
    /// Return a suspended bundle to service.
    Resume,
}

impl From<Request> for Ask {
    fn from(request: Request) -> Self {
        Self::Request(request)
    }
}

impl Ask {
    /// Returns `true` for a lookup, and `false` for a command.
    pub(crate) const fn is_lookup(&self) -> bool {
        matches!(
            self,
            Self::Request(Request::Owner { .. } | Request::Locate { .. })
        )
    }

    /// Returns whether the request is a transfer, split, merge or drain. These run the `prepare`
    /// hook if the protocol version has offers.
    pub(crate) const fn uses_prepare(&self) -> bool {
        match self {
            Self::Request(Request::Bundle { action, .. }) => {
                matches!(action, Action::Transfer { .. } | Action::Split { .. })
            }
            Self::Request(request) => matches!(request, Request::Drain { .. }),
            Self::Merge(_) | Self::MoveAway { .. } => true,
            Self::Place(_) | Self::Intervene { .. } | Self::ReportTask { .. } => false,
        }
    }

    /// The broker that a command names.
    pub(crate) const fn broker(&self) -> Option<&BrokerId> {
        match self {
            Self::Request(Request::Drain { broker, .. }) => Some(broker),
            Self::Request(Request::Bundle { action, .. }) => match action {
                Action::Assign { destination } => destination.as_ref(),
                Action::Transfer { destination } => Some(destination),
                Action::Unload | Action::Split { .. } => None,
            },
            Self::Intervene {
                intervention: Intervention::Transfer(broker),
                ..
            } => Some(broker),
            _ => None,
        }
    }

    /// The bundle that a command is about.
    pub(crate) fn into_bundle(self) -> Option<BundleId> {
        match self {
            Self::Request(Request::Bundle { bundle, .. })
            | Self::Merge(Merge { bundle, .. })
            | Self::Place(bundle)
            | Self::ReportTask { bundle, .. }
            | Self::MoveAway { bundle, .. }
            | Self::Intervene { bundle, .. } => Some(bundle),
            Self::Request(_) => None,
        }
    }
}
